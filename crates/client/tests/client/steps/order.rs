//! Each pass sees concurrent steps end in the same order.

use std::future::pending;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use ferry_client::tasks::MapOptions;
use futures::future::try_join_all;
use futures::stream::{self, FuturesUnordered, StreamExt};
use tokio::sync::Semaphore;

use super::{CHILD, DAY, Outcome, Steps, Test, read, run, shared};

#[tokio::test]
async fn a_saga_undoes_the_bookings_that_came_before_the_failure() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let booked = Mutex::new(Vec::new());
        let book = async |item: String, days| {
            job.sleep("queue", DAY * days).await;
            let item = job.call("book", CHILD.step(item)).await?;
            booked.lock().expect("nothing panics").push(item);
            Outcome::Ok(())
        };
        assert!(
            tokio::try_join!(
                book("flight!".into(), 3),
                book("hotel".into(), 2),
                book("car".into(), 1)
            )
            .is_err()
        );
        for item in booked.into_inner()? {
            shared(&job, &format!("undo-{item}")).await?;
            job.sleep("replay", DAY).await;
        }
        Ok("rolled back".into())
    })
    .await?;
    assert_eq!(test.end().await, "rolled back");
    assert_eq!(test.effects(), "car hotel flight! undo-car undo-hotel");
    Ok(())
}

#[tokio::test]
async fn a_race_keeps_its_winner_and_the_loser_takes_no_signal() -> Outcome<()> {
    let test = Test::new(|job| async move {
        tokio::select! {
            _ = job.wait::<String>(&["paid"]) => run(&job, "ship").await?,
            () = job.sleep("patience", DAY) => run(&job, "refund").await?,
        };
        Ok(job.wait(&["paid"]).await?.value)
    })
    .await?;
    test.end().await;
    test.job.signal("paid", "late").await?;
    assert_eq!([test.end().await, test.effects()], ["late", "refund"]);
    Ok(())
}

#[tokio::test]
async fn the_random_order_of_a_select_does_not_number_its_steps() -> Outcome<()> {
    let test = Test::new(|job| async move {
        for _ in 0..20 {
            tokio::select! {
                () = job.sleep("nap", DAY * 2) => return Ok("long".into()),
                () = job.sleep("nap", DAY) => {}
            }
        }
        Ok("short".into())
    })
    .await?;
    assert_eq!(test.end().await, "short");
    Ok(())
}

#[tokio::test]
async fn branches_that_start_in_a_random_order_cannot_share_a_name() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let ask = async |who| shared(&job, who).await;
        tokio::select! {
            answer = ask("ada") => Ok(answer?),
            answer = ask("bob") => Ok(answer?),
        }
    })
    .await?;
    assert!(test.end().await.contains("write `biased;`"));
    assert_eq!(test.effects(), "");
    Ok(())
}

async fn limited(job: Steps, permits: usize) -> Outcome {
    let (job, limiter) = (&job, &Semaphore::new(permits));
    let branches = (0..200).map(|at| async move {
        let _permit = limiter.acquire().await?;
        for effect in [format!("a{at}"), format!("b{at}")] {
            assert_eq!(shared(job, &effect).await?, effect);
            job.sleep("nap", DAY * (2 - at % 2)).await;
        }
        Outcome::Ok(())
    });
    Ok(try_join_all(branches).await?.len().to_string())
}

#[tokio::test]
async fn branches_share_a_name_behind_a_limiter_unless_the_runtime_reorders_them() -> Outcome<()> {
    let test = Test::new(|job| limited(job, 100)).await?;
    assert_eq!(test.end().await, "200");
    assert_eq!(test.effects().split(' ').count(), 400);
    let beyond_budget = Test::new(|job| limited(job, 150)).await?;
    assert!(beyond_budget.end().await.contains("use `map`"));
    assert_eq!(beyond_budget.effects(), "");
    Ok(())
}

#[tokio::test]
async fn the_body_of_a_loop_over_a_stream_of_steps_can_wait() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let mut pages =
            stream::iter(["a", "b", "c"].map(|it| shared(&job, it))).buffered(2).boxed();
        let mut seen = String::new();
        while let Some(page) = pages.next().await {
            seen += &page?;
            job.sleep("nap", DAY).await;
        }
        Ok(seen)
    })
    .await?;
    assert_eq!([test.end().await, test.effects()], ["abc", "a b c"]);
    Ok(())
}

#[tokio::test]
async fn results_are_collected_in_the_order_of_the_first_pass() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let slow = |rounds| {
            job.run("fetch", move |_| async move {
                read(rounds).await;
                Outcome::Ok(rounds)
            })
        };
        let mut results = FuturesUnordered::from_iter([40, 0, 20].map(slow));
        while let Some(result) = results.next().await {
            shared(&job, &result?.to_string()).await?;
        }
        job.sleep("replay", DAY).await;
        Ok(shared(&job, "end").await?)
    })
    .await?;
    assert_eq!([test.end().await, test.effects()], ["end", "0 20 40 end"]);
    Ok(())
}

#[tokio::test]
async fn a_wait_that_is_not_polled_takes_no_signal() -> Outcome<()> {
    let test = Test::new(|job| async move {
        {
            let mut stop = pin!(job.wait::<String>(&["stop"]));
            assert!(futures::poll!(&mut stop).is_pending());
            read(20).await;
            run(&job, "work").await?;
        }
        Ok(job.wait(&["stop"]).await?.value)
    })
    .await?;
    test.job.signal("stop", "kept").await?;
    assert_eq!(test.end().await, "kept");
    Ok(())
}

#[tokio::test]
async fn a_wait_lets_another_branch_reach_its_step() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let ask = async {
            read(20).await;
            run(&job, "ask").await
        };
        Ok(tokio::join!(job.wait::<()>(&["ok"]), ask).1?)
    })
    .await?;
    assert_eq!([test.end().await, test.effects()], ["job t1 is scheduled", "ask"]);
    Ok(())
}

#[tokio::test]
async fn a_sleep_ends_beside_a_running_step() -> Outcome<()> {
    let test = Test::new(|job| async move {
        tokio::select! {
            hung = job.run("hang", |_| pending::<Outcome>()) => return Ok(hung?),
            () = job.sleep("limit", Duration::from_millis(1)) => job.sleep("replay", DAY).await,
        }
        Ok("too slow".into())
    })
    .await?;
    assert_eq!(test.end().await, "too slow");
    Ok(())
}

#[tokio::test]
async fn a_shared_name_after_another_await_stops_the_job_before_its_effect() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let late = async {
            read(5).await;
            shared(&job, "bob").await
        };
        Ok(tokio::try_join!(job.run("step", |_| pending::<Outcome>()), late)?.0)
    })
    .await?;
    assert!(test.end().await.contains(r#"the name "step" in an order that can change: use `map`"#));
    assert_eq!(test.effects(), "");
    Ok(())
}

#[tokio::test]
async fn the_branches_of_a_map_can_await_anything_and_change_places() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let outer = &job;
        let people = if job.state().is_first_pass() { ["a/b", "cy"] } else { ["cy", "a/b"] };
        let paid = job.map("pay", people, |job, who| async move {
            read(20 * who.len()).await;
            let paid = shared(outer, who).await?;
            job.sleep("replay", DAY).await;
            Outcome::Ok(paid)
        });
        let paid = paid.await?;
        let keys = job.map_with(
            "pay",
            ["a/b"; 2],
            MapOptions::by_item().limit(1),
            |branch, _| async move { branch.run("key", |key| async { Outcome::Ok(key) }).await },
        );
        Ok([paid, keys.await?].concat().join(" "))
    })
    .await?;
    assert_eq!(test.end().await, "cy a/b t1:0:pay#1/a%2Fb/key:0 t1:0:pay#1/a%2Fb#1/key:0");
    assert_eq!(test.effects(), "cy a/b");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spawned_task_can_run_steps_and_ends_with_the_function() -> Outcome<()> {
    static LIMITER: Semaphore = Semaphore::const_new(1);
    let test = Test::new(|job| async move {
        let (other, permit) = (job.clone(), LIMITER.acquire().await?);
        let result = tokio::spawn(async move { run(&other, "a").await }).await??;
        tokio::spawn(async move { (job.sleep("late", DAY).await, permit).1.forget() });
        Ok(result)
    })
    .await?;
    assert_eq!(test.end().await, "a");
    Ok(LIMITER.acquire().await.map(drop)?)
}
