//! Turns signals into the stages in which the worker ends.

use std::time::Duration;

use nix::libc;
use nix::sys::signal::{SigHandler, Signal};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::failure::Failure;
use crate::interrupts::Interrupts;

/// Time in which a worker that has killed its commands tries to release their tasks.
pub(crate) const RELEASE_TIME: Duration = Duration::from_millis(700);
/// Time after which such a worker exits even if its main thread is blocked.
const EXIT_TIME: Duration = Duration::from_millis(900);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Working,
    /// The running commands may finish.
    Finishing,
    /// The running commands are killed, because of this signal.
    Aborting(Signal),
}

impl Stage {
    /// Returns the code that shells use for a process that the signal has ended.
    pub(crate) const fn exit_code(self) -> Option<i32> {
        match self {
            Self::Working | Self::Finishing => None,
            Self::Aborting(signal) => Some(128 + signal as i32),
        }
    }
}

/// Waits until the worker has to kill its commands.
pub(crate) async fn aborted(stage: &watch::Receiver<Stage>) {
    if stage.clone().wait_for(|stage| stage.exit_code().is_some()).await.is_err() {
        std::future::pending().await
    }
}

/// Starts to handle SIGINT, SIGTERM and SIGHUP. This has its own thread, because the main thread
/// blocks while nothing reads its output.
pub(crate) fn listen(
    on_abort: impl FnOnce() + Send + 'static,
) -> Result<watch::Receiver<Stage>, Failure> {
    let fail = |error| Failure::new(format!("cannot listen for signals: {error}"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(fail)?;
    let context = runtime.enter();
    let listeners = Interrupts::listen().and_then(|interrupts| {
        let hangups = (!ignores_hangups()).then(|| signal(SignalKind::hangup()));
        Ok((interrupts, hangups.transpose().map_err(fail)?))
    });
    drop(context);
    let (mut interrupts, mut hangups) = match listeners {
        Ok(listeners) => listeners,
        Err(failure) => {
            // Dropping a runtime within another one would panic.
            runtime.shutdown_background();
            return Err(failure);
        }
    };
    let (stage, receiver) = watch::channel(Stage::Working);
    std::thread::spawn(move || {
        let interrupted_twice = async {
            interrupts.next().await;
            stage.send_replace(Stage::Finishing);
            interrupts.next_ctrl_c().await;
        };
        let aborting = Stage::Aborting(runtime.block_on(async {
            tokio::select! {
                () = interrupted_twice => Signal::SIGINT,
                Some(()) = async { hangups.as_mut()?.recv().await } => Signal::SIGHUP,
            }
        }));
        let aborted_at = std::time::Instant::now();
        stage.send_replace(aborting);
        on_abort();
        std::thread::sleep(EXIT_TIME.saturating_sub(aborted_at.elapsed()));
        std::process::exit(aborting.exit_code().unwrap_or(1));
    });
    Ok(receiver)
}

/// Makes a command fail if it reads from the terminal, for example a password. The kernel would
/// otherwise stop it for ever, because it runs in the background. Commands inherit this setting.
#[expect(unsafe_code, reason = "there is no safe function that ignores a signal")]
pub(crate) fn refuse_prompts() {
    for signal in [Signal::SIGTTIN, Signal::SIGTTOU] {
        // SAFETY: no handler is installed, and the previous one is not used.
        let ignored = unsafe { nix::sys::signal::signal(signal, SigHandler::SigIgn) };
        ignored.expect("these signals can be ignored");
    }
}

/// Returns true if SIGHUP is ignored, as under `nohup`, or if that is unknown.
#[expect(unsafe_code, reason = "there is no safe function that reads the action of a signal")]
fn ignores_hangups() -> bool {
    // SAFETY: zeros are a valid action, and without a new action the call changes nothing.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) != 0
            || action.sa_sigaction == libc::SIG_IGN
    }
}
