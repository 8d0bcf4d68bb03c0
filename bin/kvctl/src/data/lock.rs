//! `kvctl lock`: runs a command while holding a lock. `lock/job.rs` manages the process.

mod job;

use std::io::ErrorKind;
use std::process::ExitCode;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Lock, LockLost, LockOptions, json};
use serde_json::json;

use crate::KVCTL;
use crate::args::{self, LockArgs};
use crate::data::atomic::failure;
use crate::output::{print_json, quoted};
use crate::target::{Target, key_action};
use job::Job;

/// The exit codes of shells for a command that cannot be run.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

pub(crate) async fn run(target: &Target, args: LockArgs) -> Result<ExitCode, Failure> {
    let name = args::bytes(args.name);
    let report = |token: Option<u64>, code: Option<u8>, is_lost: bool| {
        let result = json!({
            "acquired": token.is_some(),
            "token": token.map(|token| token.to_string()),
            "exit_code": code,
            "lost": is_lost,
        });
        if target.wants_json() {
            // The exit code must describe the command, even if nobody reads this.
            let _ = print_json(&json::with_key(&name, result));
        }
    };
    let options = LockOptions::new().ttl(args.ttl).wait(args.wait);
    let lock = target.client.lock(name.clone(), &options).await;
    let Some(mut lock) = lock.map_err(|error| failure(&key_action("lock", &name), &error))? else {
        report(None, None, false);
        let why = "another client holds it; try again, or raise --wait";
        return Err(Failure::new(Exit::Nothing, format!("cannot lock {}: {why}", quoted(&name))));
    };
    let token = lock.token();
    let ended = match Job::start(&args.command, token) {
        Ok(job) => supervise(job, &mut lock).await,
        Err(error) => {
            let program = quoted(args.command[0].as_encoded_bytes());
            KVCTL.complain(&format!("cannot run {program}: {error}; check its path and mode"));
            Ok((if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE }, None))
        }
    };
    let released = lock.release().await;
    let (code, lost) =
        ended.map_err(|error| Failure::other(format!("cannot wait for the command: {error}")))?;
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
        Some(why) => {
            Err(Failure::new(Exit::Unavailable, format!("lost the lock {}: {why}", quoted(&name))))
        }
        None => Ok(ExitCode::from(code)),
    }
}

/// Renews the lock until the command ends, and stops the command if the lock is lost. Returns the
/// command's exit code.
async fn supervise(mut job: Job, lock: &mut Lock) -> std::io::Result<(u8, Option<LockLost>)> {
    tokio::select! {
        biased;
        code = job.wait() => Ok((code?, None)),
        lost = lock.keep_alive() => Ok((job.stop().await?, Some(lost))),
    }
}
