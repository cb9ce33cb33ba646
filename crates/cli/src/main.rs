//! The `ferry` command: runs a node or a local cluster, and contains all client and operator
//! commands.
//!
//! 1. Data goes to stdout, messages go to stderr. With `--json`, stdout has one JSON document per
//!    line.
//! 2. Exit codes: 0 success, 1 failure, 2 invalid command line, 3 outcome unknown.
//!
//! `arguments` parses the command line. `command` contains most commands; the larger ones are in
//! `dev`, `setup`, `work`, `bridges`, `recovery`, `bench` and `history`.
//! `input` reads the files of users.

mod arguments;
mod bench;
mod bridges;
mod command;
mod dev;
mod document;
mod failure;
mod history;
mod input;
mod interrupts;
mod man_pages;
mod output;
mod payload;
mod prove;
mod recovery;
mod secret;
mod setup;
mod work;
mod worker;

use std::io::Write;

use arguments::{Arguments, ClientCommand, Command};
use failure::Failure;
use tokio::runtime::Builder;

/// Also used by RocksDB, because the crate replaces the `malloc` of the C library.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "jemalloc has no safe interface for this")]
fn purge_all_arenas() {
    use std::ptr::null_mut;
    // 4096 is `MALLCTL_ARENAS_ALL`.
    let name = c"arena.4096.purge".as_ptr();
    // SAFETY: the name is a C string, and this control neither reads nor writes a value.
    unsafe { tikv_jemalloc_sys::mallctl(name, null_mut(), null_mut(), null_mut(), 0) };
}

fn main() {
    #[cfg(target_os = "linux")]
    ferry_system::allocator::set_purge(purge_all_arenas);
    // macOS begins with 256 open files, which is too few for `work` and `bench`.
    if !ferry_system::is_linux() {
        let _ = ferry_system::files::raise_limit();
    }
    let line: Vec<_> = std::env::args_os().collect();
    let arguments = Arguments::read(&line).unwrap_or_else(|error| error.exit());
    let code = match run(arguments) {
        Ok(()) => 0,
        Err(failure) => {
            if let Some(line) = failure.line() {
                eprintln!("ferry: {line}");
            }
            failure.exit_code()
        }
    };
    exit(code);
}

/// Exits without destroying the static variables of RocksDB. If a node gives up on a slow disk, a
/// thread that still waits for the disk could otherwise use them after their destruction.
#[expect(unsafe_code, reason = "the standard library has no exit without exit handlers")]
fn exit(code: u8) -> ! {
    // Fails if nothing reads stdout any longer. The exit code stays the same.
    let _ = std::io::stdout().flush();
    // An instrumented build writes its profile in an exit handler.
    if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
        std::process::exit(code.into());
    }
    // SAFETY: the function has no preconditions, and no code of this process runs afterwards.
    unsafe { nix::libc::_exit(code.into()) }
}

fn run(Arguments { mut global, command }: Arguments) -> Result<(), Failure> {
    let command = match command {
        Command::Serve(serve) => {
            ferry_system::files::keep_new_files_private();
            return serve.run();
        }
        Command::Setup(setup) => return setup.run(),
        Command::Restore(restore) => return restore.run(global.output()),
        Command::Recover(recover) => return recover.run(global.output()),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::definition(&[]), "ferry", &mut script);
            return Ok(std::io::stdout().write_all(&script)?);
        }
        Command::ManPages(pages) => return pages.run(),
        Command::Client(command) => command,
    };
    global.passes_envelopes = command.passes_envelopes();
    // `ferry dev` and `ferry bench` need a single thread: the kernel kills their child processes
    // when the thread that started them ends, and the main thread lives as long as the process.
    // Exports and imports work on their files while a second thread runs the next request.
    let mut runtime = match matches!(*command, ClientCommand::Export(_) | ClientCommand::Import(_))
    {
        true => Builder::new_multi_thread(),
        false => Builder::new_current_thread(),
    };
    let runtime = runtime.worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::new(format!("cannot start: {error}")))?;
    let outcome = runtime.block_on(Box::pin(command.run(&global)));
    // Does not wait for a thread that is blocked reading stdin.
    runtime.shutdown_background();
    outcome.map_err(|failure| failure.with_servers(global.servers()))
}
