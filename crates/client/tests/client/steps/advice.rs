//! Laws for `should_start_over` while deploys change a loop.

use std::sync::Mutex;

use super::{CHILD, DAY, Outcome, Steps, Test, run};

const PAGES: u32 = 2;
const MESSAGES: usize = 12;

/// The part that the current deploy adds to each round.
static PART: Mutex<&str> = Mutex::new("");

/// Loads pages, charges once, and then counts messages. Returns the length of its last life.
async fn chat(job: Steps) -> Outcome {
    let first: u32 = job.input().get().parse()?;
    let mut count = first;
    job.uuid().await;
    while count < PAGES {
        count = round(&job, count + 1).await?;
    }
    if count == PAGES {
        run(&job, "charge").await?;
    }
    while job.wait::<()>(&["say", "stop"]).await?.name == "say" {
        count = round(&job, count + 1).await?;
    }
    Ok((count - first).to_string())
}

async fn round(job: &Steps, count: u32) -> Outcome<u32> {
    let large = |_| async { Outcome::Ok("x".repeat(280_000)) };
    run(job, &count.to_string()).await?;
    job.run("answer", large).await?;
    let part = *PART.lock().expect("no test has failed");
    match part {
        "call" => {
            job.run("audit", large).await?;
            job.call("child", CHILD.step("1".into())).await?;
        }
        "sleep" => job.sleep("nap", DAY).await,
        "question" => {
            ask(job, count).await?;
            job.uuid().await;
        }
        _ => {}
    }
    ask(job, count).await
}

async fn ask(job: &Steps, count: u32) -> Outcome<u32> {
    if !job.should_start_over() {
        return Ok(count);
    }
    let summary = job.run("summary", |_| async { Outcome::Ok(count) }).await?;
    job.wait::<()>(&["go"]).await?;
    job.start_over(summary).await
}

#[tokio::test]
async fn deploys_lose_no_message_repeat_no_effect_and_only_delay_the_advice() -> Outcome<()> {
    let rest = |sent| "say go ".repeat(MESSAGES - sent) + "stop";
    let changes = ["call", "sleep", "question"].into_iter().flat_map(|it| [("", it), (it, "")]);
    for (old, new) in changes {
        let before_yes = [(old, "go say"), (new, &rest(1))];
        let after_yes = [(old, "say say say"), (new, "say go"), (old, &rest(4))];
        let plans = if [old, new].contains(&"question") { 1 } else { 2 };
        for deploys in [&before_yes[..], &after_yes].into_iter().take(plans) {
            let test = Test::new(chat).await?;
            for (part, signals) in deploys {
                *PART.lock().expect("no test has failed") = part;
                for name in signals.split(' ') {
                    test.job.signal(name, ()).await?;
                }
                test.end().await;
            }
            assert_eq!(test.effects(), "1 2 charge 3 4 5 6 7 8 9 10 11 12 13 14", "{deploys:?}");
            assert!(test.end().await.parse::<u32>()? < 5, "{deploys:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_advice_comes_before_the_limit_of_signals() -> Outcome<()> {
    let test = Test::new(|job| async move {
        while !job.should_start_over() {
            job.wait::<String>(&["say"]).await?;
        }
        Ok("advised".into())
    })
    .await?;
    for _ in 0..9 {
        test.job.signal("say", "x".repeat(100_000)).await?;
    }
    assert_eq!(test.end().await, "advised");
    Ok(())
}

#[tokio::test]
async fn a_branch_of_a_map_gets_no_advice() -> Outcome<()> {
    let test = Test::new(|job| async move {
        let ask = |branch: Steps, _| async move { Outcome::Ok(branch.should_start_over()) };
        Ok(format!("{:?}", job.map("shards", [1], ask).await?))
    })
    .await?;
    assert!(test.end().await.contains("outside of runs and maps"));
    Ok(())
}
