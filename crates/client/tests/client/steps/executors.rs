//! Steps that a nested executor or a spawned task polls.

use futures::future::try_join_all;
use tokio::runtime::Handle;
use tokio::task::{JoinSet, block_in_place};

use super::{DAY, Outcome, Steps, Test, read, run, shared};

fn block_on<T>(future: impl Future<Output = T>) -> T {
    block_in_place(|| Handle::current().block_on(future))
}

/// Runs a function on the main thread, and in a task as a worker does.
async fn check<F>(main: fn(Steps) -> F, result: &str, effects: usize) -> Outcome<()>
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let end = move || async move {
        let test = Test::new(main).await?;
        Outcome::Ok((test.end().await, test.effects().split(' ').count()))
    };
    assert_eq!(end().await?, (result.into(), effects));
    assert_eq!(tokio::spawn(end()).await??, (result.into(), effects));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_function_can_block_on_steps() -> Outcome<()> {
    let main = |job: Steps| async move {
        let first = block_on(shared(&job, "a"))? + &block_on(shared(&job, "b"))?;
        assert!(block_on(run(&job, "c!")).is_err());
        block_on(job.sleep("replay", DAY));
        Ok(first + &shared(&job, "d").await?)
    };
    check(main, "abd", 4).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_can_block_on_a_join_beside_another_step() -> Outcome<()> {
    let main = |job: Steps| async move {
        let names: Vec<_> = (0..40).map(|it| it.to_string()).collect();
        let blocking = async { block_on(try_join_all(names.iter().map(|it| run(&job, it)))) };
        let (other, results) = tokio::try_join!(run(&job, "other"), blocking)?;
        assert_eq!(results, names);
        job.sleep("replay", DAY).await;
        Ok(other)
    };
    check(main, "other", 41).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_after_blocking_work_can_share_a_name() -> Outcome<()> {
    let main = |job: Steps| async move {
        let names: Vec<_> = (0..40).map(|it| it.to_string()).collect();
        block_on(read(20));
        assert_eq!(try_join_all(names.iter().map(|it| shared(&job, it))).await?, names);
        job.sleep("replay", DAY).await;
        Ok("done".into())
    };
    check(main, "done", 40).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_can_join_threads_that_block_on_steps() -> Outcome<()> {
    let main = |job: Steps| async move {
        let threads = ["a", "b", "c"].map(|name| {
            let (job, runtime) = (job.clone(), Handle::current());
            std::thread::spawn(move || runtime.block_on(run(&job, name)))
        });
        let results = block_in_place(|| threads.map(|it| it.join().expect("no step waits")));
        job.sleep("replay", DAY).await;
        Ok(results.into_iter().collect::<Result<_, _>>()?)
    };
    check(main, "abc", 3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_can_block_on_a_spawned_task_with_steps() -> Outcome<()> {
    let main = |job: Steps| async move {
        let spawned = tokio::spawn(async move {
            let first = shared(&job, "a").await?;
            job.sleep("replay", DAY).await;
            Outcome::Ok(first + &shared(&job, "b").await?)
        });
        block_on(spawned)?
    };
    check(main, "ab", 2).await
}

#[tokio::test]
async fn a_sleep_does_not_delay_the_steps_of_another_spawned_task() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let (mut tasks, other) = (JoinSet::new(), job.clone());
        tasks.spawn(async move {
            job.sleep("patience", DAY).await;
            run(&job, "remind").await
        });
        tasks.spawn(async move {
            run(&other, "pack").await?;
            read(20).await;
            run(&other, "ship").await
        });
        Ok(tasks.join_all().await.into_iter().collect::<Result<_, _>>()?)
    })
    .await?;
    test.end().await;
    assert_eq!(test.effects(), "pack ship remind");
    Ok(())
}
