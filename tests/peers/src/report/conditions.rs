use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::number;
use crate::Arguments;
use crate::system::System;

const SYNCS: usize = 200;
const SYNC_BYTES: usize = 4_096;

/// Describes the machine, versions and settings as a Markdown list.
pub(crate) fn conditions(arguments: &Arguments) -> String {
    let known = |value: Option<String>| value.unwrap_or_else(|| "unknown".to_owned());
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let cpu = known(kernel_value("/proc/cpuinfo", "model name"));
    let memory = known(memory());
    let linux = known(first_line(Command::new("uname").arg("-r")));
    let mut find_mount = Command::new("findmnt");
    find_mount.args(["-n", "-o", "FSTYPE", "-T"]).arg(&arguments.folder);
    let file_system = known(first_line(&mut find_mount));
    let sync_time = sync_time(&arguments.folder).ok();
    let sync_time = known(sync_time.map(|time| format!("{} us", number(time.as_secs_f64() * 1e6))));
    let mut lines = vec![
        format!(
            "Machine: {cores} cores ({cpu}), {memory} of memory, Linux {linux}. The nodes and the \
             client share it and communicate over loopback."
        ),
        format!(
            "Disk: {file_system}. Overwriting 4 KiB with `fdatasync` takes {sync_time} (median of \
             {SYNCS})."
        ),
    ];
    for system in arguments.systems() {
        let version = known(version(arguments, system));
        lines.push(format!("{}: {version}; {}.", system.title(), system.durability()));
    }
    lines.push(format!(
        "Unless a row says otherwise: three nodes, payloads of 256 bytes, and {} s per scenario after \
         1 s of warm-up. Values are medians of {} round(s).",
        arguments.seconds,
        arguments.rounds,
    ));
    if arguments.percent < 100 {
        let percent = arguments.percent;
        lines.push(format!("**Fixed durations and numbers of tasks are reduced to {percent} %.**"));
    }
    lines.push(
        "Client: one thread of `ferry-bench-peers` for all systems, connected to the leader. Each \
         producer or worker has its own connection. In the rows \"through one client\", they share \
         one connection, or Ferry's Rust client. With NATS, a single message acks a task and \
         requests the next one."
            .to_owned(),
    );
    lines.iter().map(|line| format!("- {line}\n")).collect()
}

fn version(arguments: &Arguments, system: System) -> Option<String> {
    match system {
        System::Ferry | System::Baseline => {
            let executable = arguments.ferry_executable(system);
            let version = first_line(Command::new(executable).arg("--version"))?;
            let is_baseline = system == System::Baseline;
            let revision =
                if is_baseline { &arguments.baseline_revision } else { &arguments.revision };
            let revision = revision.as_ref().filter(|revision| !version.contains(*revision));
            Some(revision.map_or(version.clone(), |revision| format!("{version} ({revision})")))
        }
        System::Floor => Some("a program that only replicates and syncs one write".to_owned()),
        System::Rabbitmq => {
            // Read from a folder's name: running RabbitMQ to get its version would start a name
            // server, which nothing stops.
            let server = fs::canonicalize(arguments.rabbitmq.join("rabbitmq-server")).ok()?;
            let folders = fs::read_dir(server.parent()?.join("../plugins")).ok()?.flatten();
            let mut names = folders.map(|folder| folder.file_name().to_string_lossy().into_owned());
            names.find_map(|name| Some(name.strip_prefix("rabbit-")?.to_owned()))
        }
        System::Nats | System::NatsDefault => {
            first_line(Command::new(&arguments.nats).arg("--version"))
        }
    }
}

/// Returns the first line that a command prints, or `None` if the command fails.
fn first_line(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().map(|line| line.trim().to_owned())
}

fn memory() -> Option<String> {
    let kib = kernel_value("/proc/meminfo", "MemTotal")?;
    let kib: f64 = kib.strip_suffix(" kB")?.parse().ok()?;
    Some(format!("{:.0} GiB", kib / 1_048_576.0))
}

/// Returns the value of the first line `NAME: VALUE` in a file of `/proc`.
fn kernel_value(path: &str, name: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_once(':').map(|(_, value)| value.trim().to_owned())
}

/// Returns the median time that the disk takes to write and sync a small block.
fn sync_time(folder: &Path) -> io::Result<Duration> {
    let path = folder.join("sync-test");
    let mut file = File::create(&path)?;
    // Allocated first, because syncing a growing file also writes its size.
    file.write_all(&[0; SYNC_BYTES * SYNCS])?;
    file.sync_all()?;
    file.rewind()?;
    let mut times = Vec::new();
    for _ in 0..SYNCS {
        let started = Instant::now();
        file.write_all(&[0x5A; SYNC_BYTES])?;
        file.sync_data()?;
        times.push(started.elapsed());
    }
    fs::remove_file(&path)?;
    times.sort();
    Ok(times[SYNCS / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sync_time_is_measured_without_leaving_files() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let time = sync_time(folder.path()).expect("the folder is writable");
        assert!(time > Duration::ZERO);
        assert_eq!(fs::read_dir(folder.path()).expect("the folder is readable").count(), 0);
    }

    #[test]
    fn only_successful_commands_have_a_first_line() {
        let shell = |script: &str| first_line(Command::new("sh").args(["-c", script]));
        assert_eq!(shell("echo ' 1.2 '; echo more").as_deref(), Some("1.2"));
        assert_eq!(shell("echo 1.2; exit 1"), None);
        assert_eq!(first_line(&mut Command::new("/nowhere/program")), None);
    }
}
