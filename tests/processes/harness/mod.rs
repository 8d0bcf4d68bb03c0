//! The test harness: builds the binaries once, starts nodes on free ports, kills and restarts them,
//! and runs `kvctl`. Processes are killed when they are dropped. The harness never sleeps to
//! synchronise: it waits for a condition, with a deadline.

mod capacity;
mod capture;
mod client;
mod cluster;
mod mover;
mod network;
mod node;
mod process;
mod s3;
mod secrets;
mod shared;
mod small_disk;
mod terminal;
mod threads;

use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{OnceLock, mpsc};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::process::{Pid, Signal, kill_process};

#[cfg(feature = "slow")]
pub(crate) use capacity::run_alone;
pub(crate) use capture::{Capture, Port};
pub(crate) use client::{
    assert_equal_replicas, block_on, client, config, for_each, hints, scan_one, wait_until_no_hints,
};
pub(crate) use cluster::Cluster;
pub(crate) use network::Network;
pub(crate) use node::{DISCOVERY, MEMCACHED, Node, REDIS, base_port, free_port};
pub(crate) use process::{Process, memory, raise_file_limit, send_signal};
pub(crate) use s3::{Bucket, Rclone, S3Proxy};
pub(crate) use secrets::Secrets;
pub(crate) use shared::SharedCluster;
pub(crate) use small_disk::SmallDisk;
pub(crate) use terminal::{Terminal, on_terminal};
pub(crate) use threads::PausedThreads;

/// The timeout for any expected event, generous enough for a slow machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of requests whose test is not about timeouts. It is below [`WAIT_TIMEOUT`], so that
/// a program can say what it waited for.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);
/// The time for a whole command, which may send thousands of requests.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
const MAX_LOGGED_CHARS: usize = 800;

/// Builds the binaries once, and returns their directory. `cargo test` alone does not build the
/// binaries of other packages. `TESTS_PROGRAMS` names a directory to take them from instead.
pub(crate) fn binaries() -> &'static Path {
    static BINARIES: OnceLock<PathBuf> = OnceLock::new();
    BINARIES.get_or_init(|| {
        log_panics();
        if let Some(directory) = std::env::var_os("TESTS_PROGRAMS") {
            return directory.into();
        }
        // This test is somewhere below target/PROFILE.
        let this = std::env::current_exe().unwrap();
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
        let target = target.canonicalize().unwrap();
        let directory = this.ancestors().find(|it| it.parent() == Some(&target)).unwrap();
        let directory = directory.to_owned();
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let mut build = Command::new(cargo);
        // With the workspace and a test selected, the libraries get the same features as in
        // `cargo test --workspace`, and are not compiled again.
        build.args(["build", "--locked", "--workspace", "--test=processes"]);
        build.args(["--bin=kvnode", "--bin=kvctl", "--bin=kvbench"]);
        if cfg!(feature = "slow") {
            build.arg("--features=kvorum-tests/slow");
        }
        build
            .arg("--target-dir")
            .arg(target)
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
        if !directory.ends_with("debug") {
            build.arg("--profile").arg(directory.file_name().unwrap());
        }
        assert!(build.status().unwrap().success(), "the binaries do not build");
        directory
    })
}

/// Copies the message of each failed test to the file that `TESTS_PANIC_LOG` names. CI prints that
/// last, because the test's own output goes on with the state of all its nodes.
fn log_panics() {
    let Some(path) = std::env::var_os("TESTS_PANIC_LOG") else { return };
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message: String = panic.to_string().chars().take(MAX_LOGGED_CHARS).collect();
        let line = format!("{} {message}\n", std::thread::current().name().unwrap_or("a thread"));
        if let Ok(mut log) = std::fs::File::options().append(true).open(&path) {
            let _ = log.write_all(line.as_bytes());
        }
        print(panic);
    }));
}

/// A command for one of the binaries, with all `KVORUM_*` environment variables removed.
pub(crate) fn binary(name: &str) -> Command {
    xtask::process::command(&binaries().join(name))
}

/// Gives [`REQUEST_TIMEOUT`] to a complete `kvctl` or `kvbench` command that names a node and no
/// timeout. The programs' defaults suit optimised nodes that have a machine to themselves.
pub(crate) fn allow_slow_responses(command: &mut Command) {
    let program = Path::new(command.get_program());
    let is_client = program.ends_with("kvctl") || program.ends_with("kvbench");
    let has = |word: &str| command.get_args().any(|argument| argument == word);
    let names_a_node = has("-e")
        || command.get_envs().any(|(name, value)| name == "KVORUM_ENDPOINT" && value.is_some());
    // After `--`, the flag would be an operand.
    if is_client && names_a_node && !has("--timeout") && !has("--") {
        command.args(["--timeout", &format!("{REQUEST_TIMEOUT:?}")]);
    }
}

/// Fails a test that lacks a third-party tool. Such tests are ignored by default.
pub(crate) fn missing(tool: &str) -> ! {
    panic!("this test needs {tool}; install it, or run `bash .ci/run`, which does")
}

/// Reports that the current test is skipped because this process may not do `action`, such as
/// "mount a file system". CI counts the lines in the file that `TESTS_SKIP_LOG` names.
pub(crate) fn skip_without_privilege(action: &str) {
    let thread = std::thread::current();
    let line = format!("skipped {}: no privilege to {action}\n", thread.name().unwrap());
    // `eprint!` would be captured, and shown only for a failed test.
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    if let Some(path) = std::env::var_os("TESTS_SKIP_LOG") {
        let mut log = std::fs::File::options().append(true).create(true).open(path).unwrap();
        log.write_all(line.as_bytes()).unwrap();
    }
}

/// Polls `condition` until it returns a value. Panics after [`WAIT_TIMEOUT`].
pub(crate) fn wait_for<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(
            start.elapsed() < WAIT_TIMEOUT,
            "timed out after {WAIT_TIMEOUT:?} waiting until {what}"
        );
        pause_polling(start);
    }
}

/// Most polls start a `kvctl`. Without a growing pause, each waiting test would use up a core.
pub(crate) fn pause_polling(start: Instant) {
    let pause = start.elapsed() / 4;
    std::thread::sleep(pause.clamp(Duration::from_millis(20), Duration::from_millis(250)));
}

/// Runs a command to completion. Kills it and panics if it takes longer than [`COMMAND_TIMEOUT`].
pub(crate) fn finish(mut command: Command) -> Output {
    allow_slow_responses(&mut command);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let pid = Pid::from_child(&child);
    let (send, output) = mpsc::channel();
    std::thread::spawn(move || send.send(child.wait_with_output()));
    output.recv_timeout(COMMAND_TIMEOUT).map_or_else(
        |_| {
            kill_process(pid, Signal::KILL).unwrap();
            panic!("{command:?} did not exit within {COMMAND_TIMEOUT:?}")
        },
        Result::unwrap,
    )
}

pub(crate) fn kvctl(endpoint: &str, arguments: &[impl AsRef<OsStr>], input: &[u8]) -> Output {
    let mut command = binary("kvctl");
    command
        .args(["-e", endpoint])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    allow_slow_responses(&mut command);
    let mut child = command.spawn().unwrap();
    // `kvctl` may exit without reading its input.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

pub(crate) fn assert_success(output: &Output, what: impl std::fmt::Debug) {
    assert!(
        output.status.success(),
        "{what:?}: {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Whether each test's cluster has its `single` keyspaces converted, and their ranges moved.
pub(crate) fn has_random_moves() -> bool {
    std::env::var_os("TESTS_RANDOM_MOVES").is_some()
}

pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}
