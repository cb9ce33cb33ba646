//! Durable steps in a capture. `tests/workers` has their scenarios with a cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ferry_client::api::TaskState;
use ferry_client::tasks::{App, BoxError, Capture, Context, Job, Options, Task, group};

type Outcome<T = ()> = Result<T, BoxError>;
type Counting = Context<Arc<AtomicU32>>;

const MAIN: Task<(), u32> = Task::new("main");
const DIVIDE: Task<u32, u32> = Task::new("divide");
const DAY: Duration = Duration::from_secs(86_400);

async fn start<F>(main: fn(Counting) -> F) -> Outcome<(App, Capture, Job<u32>)>
where
    F: Future<Output = Outcome<u32>> + Send + 'static,
{
    let (app, capture) = App::builder("steps", Arc::default())
        .task(MAIN.run(move |job, ()| main(job)))
        .task(DIVIDE.run(|_, by| async move { 60_u32.checked_div(by).ok_or("division by zero") }))
        .capture()?;
    let job = app.enqueue(MAIN.step(()).options(Options::new().unique("only"))).await?;
    Ok((app, capture, job))
}

/// Returns the result or the error as text.
async fn ending<F>(main: fn(Counting) -> F) -> Outcome<String>
where
    F: Future<Output = Outcome<u32>> + Send + 'static,
{
    let (_, capture, job) = start(main).await?;
    match capture.run().await {
        Ok(()) => Ok(job.result().await?.to_string()),
        Err(error) => Ok(error.to_string()),
    }
}

async fn count(job: &Counting) -> Outcome<u32> {
    Ok(job.state().fetch_add(1, Ordering::Relaxed) + 1)
}

async fn fail(_: String) -> Outcome<u32> {
    Err("no stock".into())
}

#[tokio::test]
async fn days_pass_at_once_and_steps_run_once() -> Outcome {
    let ended = ending(|job| async move {
        for round in 1..=3 {
            assert_eq!(job.run("count", |_| count(&job)).await?, round);
            job.sleep("nap", DAY).await;
            assert_eq!(job.wait_timeout::<()>(&["never"], DAY).await?, None);
        }
        count(&job).await
    });
    assert_eq!(ended.await?, "4");
    Ok(())
}

#[tokio::test]
async fn children_keep_their_places_across_queues_and_their_failures_can_be_caught() -> Outcome {
    let ended = ending(|job| async move {
        let apart = DIVIDE.step(2).options(Options::new().queue("other"));
        assert_eq!(
            job.call("all", group([DIVIDE.step(1), apart, DIVIDE.step(3)])).await?,
            [60, 30, 20]
        );
        assert_eq!(job.call("none", group::<u32>([])).await?.len(), 0);
        assert!(job.call("bad", DIVIDE.step(0)).await.is_err());
        Ok(job.call("last", group([DIVIDE.step(1), DIVIDE.step(0)])).await?[0])
    });
    assert_eq!(ended.await?, r#"child 1 of the step "last" is dead: division by zero"#);
    Ok(())
}

#[tokio::test]
async fn a_call_without_results_counts_failures() -> Outcome {
    let ended = ending(|job| async move {
        let all = group((0..1_001).map(|by| DIVIDE.step(by)));
        let sums = job.call("all", all.without_results()).await?;
        assert_eq!((sums.succeeded, sums.failed), (1_000, 1));
        count(&job).await
    });
    assert_eq!(ended.await?, "1");
    Ok(())
}

#[tokio::test]
async fn a_job_waits_visibly_for_a_signal_that_fits() -> Outcome {
    let (app, capture, job) = start(|job| async move {
        assert!(job.wait::<u32>(&["go"]).await.is_err());
        Ok(job.wait(&["go"]).await?.value)
    })
    .await?;
    assert!(job.signal("go", "no number").await?);
    capture.run().await?;
    assert_eq!(job.status().await?.state, TaskState::Scheduled);
    assert!(!app.signal(MAIN, "other", "go", 1).await?);
    assert!(app.signal(MAIN, "only", "go", 7).await?);
    capture.run().await?;
    assert_eq!(job.result().await?, 7);
    assert!(!job.signal("go", ()).await?);
    Ok(())
}

#[tokio::test]
async fn only_a_later_step_makes_a_failure_final() -> Outcome {
    let joined = ending(|job| async move {
        Ok(tokio::join!(job.run("a", fail), job.run("b", |_| count(&job))).0?)
    });
    assert_eq!(joined.await?, "no stock");
    let refunded = ending(|job| async move {
        let failed = job.run("a", fail).await;
        job.run("refund", |_| count(&job)).await?;
        Ok(failed?)
    });
    let error = refunded.await?;
    assert!(error.starts_with(r#"the step "a" has failed: no stock"#), "{error}");
    assert!(error.contains(r#"the later step "refund" has made this failure final"#), "{error}");
    Ok(())
}

#[tokio::test]
async fn all_steps_of_a_large_join_begin_before_the_job_waits() -> Outcome {
    let (_, capture, _) = start(|job| async move {
        let names: Vec<_> = (1..=500_u32).map(|by| by.to_string()).collect();
        let calls: Vec<_> = names.iter().map(|name| job.call(name, DIVIDE.step(1))).collect();
        let _ = tokio::join!(job.wait::<()>(&["never"]), futures::future::join_all(calls));
        Ok(0)
    })
    .await?;
    capture.run().await?;
    assert_eq!(capture.inputs(DIVIDE)?.len(), 500);
    Ok(())
}

#[tokio::test]
async fn steps_that_cannot_work_end_the_function() -> Outcome {
    let nested =
        ending(|job| async move { Ok(job.run("a", |_| job.run("b", fail)).await.unwrap_or(0)) });
    assert!(nested.await?.contains("inside a run"));
    let chain =
        ending(
            |job| async move { Ok(job.call("a", DIVIDE.step(1).then(DIVIDE)).await.unwrap_or(0)) },
        );
    assert!(chain.await?.contains("workflow"));
    let unreadable = ending(|job| async move {
        Ok(job.run("a", |_| async { Outcome::Ok(f64::NAN) }).await.map_or(0, |_| 1))
    });
    assert!(unreadable.await?.contains("cannot be recorded"));
    Ok(())
}

#[tokio::test]
async fn a_run_that_its_function_has_dropped_does_not_run_again() -> Outcome {
    let ended = ending(|job| async move {
        let begun = tokio::sync::Notify::new();
        let pay = |_| async {
            begun.notify_one();
            std::future::pending::<Outcome<u32>>().await
        };
        tokio::select! {
        paid = job.run("pay", pay) => return Ok(paid?),
        () = begun.notified() => {}
        }
        job.sleep("replay", DAY).await;
        Ok(0)
    });
    assert!(ended.await?.contains("has dropped it"));
    Ok(())
}

#[tokio::test]
async fn a_loop_can_repeat_steps_that_begin_together() -> Outcome {
    let ended = ending(|job| async move {
        let names: Vec<_> = (0..200).map(|at| at.to_string()).collect();
        for _ in 0..3 {
            let runs: Vec<_> = names.iter().map(|name| job.run(name, |_| count(&job))).collect();
            tokio::join!(job.sleep("nap", DAY), futures::future::join_all(runs));
        }
        count(&job).await
    });
    assert_eq!(ended.await?, "601");
    Ok(())
}
