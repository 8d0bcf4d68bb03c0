//! The processes of `kvctl lock`, which keep a command from running without its lock.
//!
//! No process can act on its own SIGKILL or SIGSTOP, so there are two that watch each other. The
//! user starts the *guard*. Its child, the *holder*, takes and renews the lock, and runs the job.

mod guard;
mod job;
mod process;

use std::ffi::OsString;
use std::io::ErrorKind;

use kvorum_client::{Lock, LockLost};
use rustix::process::{Pid, getppid};
use tokio::time::Instant;

use super::quoted;
use crate::Program;
use job::{GRACE, Job};

pub use guard::{Guard, run_guard};
pub use process::is_hangup_ignored;

/// The exit codes of shells for a command that cannot be run.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// How a job under a lock has ended.
#[derive(Debug)]
pub enum JobEnd {
    /// The lock was held until the job ended with this exit code.
    Finished { code: u8 },
    /// The lock was lost. There is no exit code if the command did not run.
    LockLost { code: Option<u8>, why: String },
    /// The guard died before the command started.
    Abandoned,
}

/// Gives the holder its own process name, so that it survives `killall -9 kvctl` and stops the job.
pub fn rename_holder() {
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_name(c"kvorum-lock");
}

/// The name under which the holder takes the lock. It names the guard, which the user has started.
pub fn owner_name() -> String {
    let system = rustix::system::uname();
    format!("process {} on {}", Pid::as_raw(getppid()), system.nodename().to_string_lossy())
}

/// Runs `command`, which is not empty, while renewing the lock `name`, and then releases the lock.
pub async fn run_job(
    program: Program,
    guard: Guard,
    mut lock: Lock,
    name: &[u8],
    command: &[OsString],
) -> JobEnd {
    let token = lock.token();
    // The job's time to stop lies within the TTL, and leaves over a third of it for a renewal.
    let grace = GRACE.min(lock.ttl() / 5);
    let is_fresh = |lock: &Lock| Instant::now() + grace + lock.ttl() / 3 < lock.valid_until();
    let may_start = is_fresh(&lock) || (lock.renew().await.is_ok() && is_fresh(&lock));
    if !may_start {
        let why = "the cluster responds too slowly, so the command did not run; raise --ttl";
        return JobEnd::LockLost { code: None, why: why.to_owned() };
    }
    if !guard.is_alive() {
        // `kvctl` has ended, so a failure cannot be reported. The lock then expires.
        let _ = lock.release().await;
        return JobEnd::Abandoned;
    }
    let mut lost = None;
    let code = match Job::start(program, command, token, guard) {
        Ok(mut job) => tokio::select! {
            biased;
            code = job.wait() => code,
            cause = lock.keep_alive_with_margin(grace) => {
                lost = Some(cause);
                job.stop_by(lock.valid_until());
                job.wait().await
            }
        },
        Err(error) => {
            let path = quoted(command[0].as_encoded_bytes());
            program.complain(&format!("cannot run {path}: {error}; check its path and mode"));
            if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE }
        }
    };
    let released = lock.release().await;
    let why = match (lost, released) {
        (Some(LockLost::NotRenewed(Some(error))), _) => {
            format!("the command was stopped, because renewing failed: {error}")
        }
        (Some(lost), _) => format!("{lost}, so the command was stopped"),
        (None, Ok(true)) => return JobEnd::Finished { code },
        (None, Ok(false)) => {
            format!("the command, which exited with {code}, may have run without it for a while")
        }
        (None, Err(error)) => {
            let name = quoted(name);
            program.complain(&format!("note: the lock {name} may stay until it expires: {error}"));
            return JobEnd::Finished { code };
        }
    };
    JobEnd::LockLost { code: Some(code), why }
}
