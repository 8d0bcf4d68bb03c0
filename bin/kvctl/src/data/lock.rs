//! `kvctl lock`: runs a command while holding a lock.
//!
//! No process can act on its own SIGKILL or SIGSTOP, so there are two that watch each other. The
//! user starts the *guard*. Its child, the *holder*, takes and renews the lock, and runs the job.

mod guard;
mod job;
mod process;

use std::io::ErrorKind;
use std::process::ExitCode;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Lock, LockHolder, LockLost, LockOptions, json};
use rustix::process::{Pid, getppid};
use serde_json::json;
use tokio::time::Instant;

use crate::KVCTL;
use crate::args::{self, Global, LockArgs};
use crate::output::advice::without_context;
use crate::output::{print_json, quoted};
use crate::security::date;
use crate::target::{Target, key_action};
use guard::Guard;
use job::{GRACE, Job};

/// The exit codes of shells for a command that cannot be run.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

pub(crate) async fn run(global: Global, args: LockArgs) -> Result<ExitCode, Failure> {
    let Some(guard) = Guard::find() else { return guard::run().await };
    // Under its own name, the holder survives `killall -9 kvctl`, and stops the job.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_name(c"kvorum-lock");
    let target = Target::with_failover(global).await?;
    let name = args::bytes(args.name.clone());
    let attempt = tokio::select! {
        attempt = acquire(&target, &name, &args) => attempt?,
        () = guard.died() => return Ok(ExitCode::FAILURE),
    };
    let holder = attempt.as_ref().err().cloned().flatten();
    let report = |token: Option<u64>, code: Option<u8>, is_lost: bool| {
        let result = json!({
            "acquired": token.is_some(),
            "token": token.map(|token| token.to_string()),
            "exit_code": code,
            "lost": is_lost,
            "holder": holder.as_ref().map(|holder| &holder.name),
            "held_since": holder.as_ref().map(|holder| holder.since_ms),
        });
        if target.wants_json() {
            // The exit code must describe the command, even if nobody reads this.
            let _ = print_json(&json::with_key(&name, result));
        }
    };
    let Ok(mut lock) = attempt else {
        report(None, None, false);
        let why = format!("it is {}; try again, or raise --wait", held_by(holder.as_ref()));
        return Err(Failure::new(Exit::Nothing, format!("cannot lock {}: {why}", quoted(&name))));
    };
    let token = lock.token();
    // The job's time to stop lies within the TTL, and leaves over a third of it for a renewal.
    let grace = GRACE.min(lock.ttl() / 5);
    let is_fresh = |lock: &Lock| Instant::now() + grace + lock.ttl() / 3 < lock.valid_until();
    let may_start = is_fresh(&lock) || (lock.renew().await.is_ok() && is_fresh(&lock));
    if !may_start {
        report(Some(token), None, true);
        let why = "the cluster responds too slowly, so the command did not run; raise --ttl";
        return Err(lost_lock(&name, why));
    }
    if !guard.is_alive() {
        // Nobody waits for the result.
        let _ = lock.release().await;
        return Ok(ExitCode::FAILURE);
    }
    let mut lost = None;
    let code = match Job::start(&args.command, token, guard) {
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
            let program = quoted(args.command[0].as_encoded_bytes());
            KVCTL.complain(&format!("cannot run {program}: {error}; check its path and mode"));
            if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE }
        }
    };
    let released = lock.release().await;
    let loss = match (lost, released) {
        (Some(LockLost::NotRenewed(Some(error))), _) => {
            Some(format!("the command was stopped, because renewing failed: {error}"))
        }
        (Some(lost), _) => Some(format!("{lost}, so the command was stopped")),
        (None, Ok(true)) => None,
        (None, Ok(false)) => Some(format!(
            "the command, which exited with {code}, may have run without it for a while"
        )),
        (None, Err(error)) => {
            let name = quoted(&name);
            KVCTL.complain(&format!("note: the lock {name} may stay until it expires: {error}"));
            None
        }
    };
    report(Some(token), Some(code), loss.is_some());
    match loss {
        Some(why) => Err(lost_lock(&name, &why)),
        None => Ok(ExitCode::from(code)),
    }
}

/// Waits for the lock, with a note for each new holder. Returns the last one if `--wait` runs out.
async fn acquire(
    target: &Target,
    name: &Bytes,
    args: &LockArgs,
) -> Result<Result<Lock, Option<LockHolder>>, Failure> {
    let system = rustix::system::uname();
    let me =
        format!("process {} on {}", Pid::as_raw(getppid()), system.nodename().to_string_lossy());
    let options = LockOptions::new().ttl(args.ttl).wait(args.wait);
    let mut last = None;
    let on_taken = |holder: Option<LockHolder>| {
        if last.as_ref() != Some(&holder) && args.wait.is_none_or(|wait| !wait.is_zero()) {
            KVCTL.complain(&format!("waiting for {}, {}", quoted(name), held_by(holder.as_ref())));
        }
        last = Some(holder);
    };
    let lock = target.client.lock_as(name.clone(), &me, &options, on_taken).await;
    let lock = lock.map_err(|error| without_context(&key_action("lock", name), &error))?;
    Ok(lock.ok_or(last.flatten()))
}

fn held_by(holder: Option<&LockHolder>) -> String {
    match holder {
        Some(holder) => format!("held by {} since {}", holder.name, date(holder.since_ms)),
        None => "held by an unnamed client".to_owned(),
    }
}

fn lost_lock(name: &[u8], why: &str) -> Failure {
    Failure::new(Exit::Unavailable, format!("lost the lock {}: {why}", quoted(name)))
}
