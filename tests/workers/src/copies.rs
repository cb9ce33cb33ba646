//! The program of `test_copies.py`: uses one client before and after a fork.

use std::time::Duration;

use ferry_client::api::{NewTask, raw_json};
use ferry_client::tasks::BoxError;
use ferry_client::{Client, ClientBuilder, Keys};
use tokio::runtime::{Builder, Runtime};

pub(crate) fn main() -> Result<(), BoxError> {
    // A request on an inherited connection must not succeed by a retry.
    let long = Duration::from_secs(600);
    let client = ClientBuilder::from_env()?.timeout(long).try_timeout(long).build()?;
    let (keys, inherited) = (Keys::default(), runtime()?);
    inherited.block_on(enqueue(&client, &keys))?;
    if fork_and_wait() {
        runtime()?.block_on(enqueue(&client, &keys))?;
        std::process::exit(0);
    }
    inherited.block_on(enqueue(&client, &keys))
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Enqueues five equal tasks, with each kind of key, and prints the id of the process.
async fn enqueue(client: &Client, keys: &Keys) -> Result<(), BoxError> {
    let queue = std::env::var("QUEUE")?.parse()?;
    let task = NewTask { payload: Some(raw_json(&7)?), ..NewTask::default() };
    let request = || client.enqueue(&queue, task.clone());
    request().await?;
    request().key(keys.fresh()).await?;
    request().key(keys.numbered()).await?;
    tokio::try_join!(request().into_future(), request().into_future())?;
    println!("{}", std::process::id());
    Ok(())
}

/// Returns true in the child. The first process of a namespace gets a child with the same id.
#[expect(unsafe_code, reason = "the standard library has no fork")]
fn fork_and_wait() -> bool {
    // SAFETY: The process has one thread, and `waitpid` accepts a null pointer.
    unsafe {
        #[cfg(target_os = "linux")]
        assert!(std::process::id() != 1 || libc::unshare(libc::CLONE_NEWPID) == 0);
        let child = libc::fork();
        assert!(child == 0 || libc::waitpid(child, std::ptr::null_mut(), 0) > 0);
        child == 0
    }
}
