//! A failure is final only if a later step has depended on it.

use ferry_client::tasks::{MapOptions, StepRetry};
use futures::FutureExt;
use futures::future::select_all;

use super::{DAY, Outcome, Test, run, shared};

#[tokio::test]
async fn a_step_of_another_branch_does_not_make_a_failure_final() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let other = async {
            run(&job, "b").await?;
            run(&job, "c").await
        };
        Ok(tokio::join!(biased; run(&job, "a?"), other).0?)
    })
    .await?;
    assert!(test.end().await.contains("outage"));
    assert_eq!([test.retry().await?, test.effects()], ["a?", "a? b c a?"]);
    Ok(())
}

#[tokio::test]
async fn the_loser_of_a_failed_race_takes_no_record_of_another_branch() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let race = async {
            let (first, _, losers) = select_all(["a?", "b"].map(|it| run(&job, it).boxed())).await;
            if first.is_err() {
                select_all(losers).await.0?;
                return first;
            }
            tokio::join!(shared(&job, "ada"), select_all(losers)).0
        };
        let other = async {
            run(&job, "c").await?;
            shared(&job, "bob").await
        };
        Ok(tokio::join!(biased; race, other).0?)
    })
    .await?;
    assert!(test.end().await.contains("outage"));
    assert!(test.retry().await?.contains(r#"repeat the name "step""#));
    assert_eq!(test.effects(), "a? b c bob");
    Ok(())
}

#[tokio::test]
async fn a_step_that_was_compensated_does_not_run_again() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let (charged, _) = tokio::join!(biased; run(&job, "charge?"), run(&job, "mail"));
        if charged.is_err() {
            let _ = run(&job, "refund!").await;
        }
        Ok(charged?)
    })
    .await?;
    test.end().await;
    for _ in 0..2 {
        let error = test.retry().await?;
        assert!(error.starts_with(r#"the step "charge?" has failed: outage"#), "{error}");
        assert!(error.contains(r#""refund!" has depended"#), "{error}");
    }
    assert_eq!(test.effects(), "charge? mail refund!");
    Ok(())
}

#[tokio::test]
async fn the_failed_branches_of_a_map_run_again_after_the_others() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let options = MapOptions::by_item().limit(1);
        let done = job.map_with("upload", ["a?", "b?", "c"], options, |job, file| async move {
            job.sleep("queue", DAY).await;
            run(&job, file).await
        });
        Ok(done.await?.concat())
    })
    .await?;
    assert_eq!([test.end().await, test.effects()], ["a?b?c", "a? b? c a? b?"]);
    Ok(())
}

#[tokio::test]
async fn a_step_has_its_own_tries_and_a_retry_of_the_job_renews_them() -> Outcome<()> {
    let test = Test::new(|job| async move {
        for effect in ["a?", "b!"] {
            let retry = StepRetry::new().attempts(3);
            job.run_with_retry("ask", retry, |key| job.state().effect(effect, key)).await?;
        }
        Ok(String::new())
    })
    .await?;
    assert_eq!(test.end().await, r#"the step "ask" has failed: outage"#);
    assert_eq!(test.effects(), "a? a? b! b! b!");
    test.retry().await?;
    assert_eq!(test.effects(), "a? a? b! b! b! b! b! b!");
    Ok(())
}
