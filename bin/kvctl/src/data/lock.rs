//! `kvctl lock`: runs a command while holding a lock.

use std::process::ExitCode;

use kvorum_cli::internal::supervisor::{self, Guard, JobEnd};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Lock, LockHolder, LockOptions, json};
use kvorum_inspect::internal::data::lock::held_by;
use serde_json::json;

use crate::KVCTL;
use crate::args::{self, Global, LockArgs};
use crate::output::{print_json, quoted};
use crate::target::{Target, key_action};

pub(crate) async fn run(global: Global, args: LockArgs) -> Result<ExitCode, Failure> {
    let Some(guard) = Guard::find() else { return supervisor::run_guard().await };
    supervisor::rename_holder();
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
    let Ok(lock) = attempt else {
        report(None, None, false);
        let why = format!("it is {}; try again, or raise --wait", held_by(holder.as_ref()));
        return Err(Failure::new(Exit::Nothing, format!("cannot lock {}: {why}", quoted(&name))));
    };
    let token = lock.token();
    match supervisor::run_job(KVCTL, guard, lock, &name, &args.command).await {
        JobEnd::Finished { code } => {
            report(Some(token), Some(code), false);
            Ok(ExitCode::from(code))
        }
        JobEnd::LockLost { code, why } => {
            report(Some(token), code, true);
            Err(Failure::new(Exit::Unavailable, format!("lost the lock {}: {why}", quoted(&name))))
        }
        JobEnd::Abandoned => Ok(ExitCode::FAILURE),
    }
}

/// Waits for the lock, with a note for each new holder. Returns the last one if `--wait` runs out.
async fn acquire(
    target: &Target,
    name: &Bytes,
    args: &LockArgs,
) -> Result<Result<Lock, Option<LockHolder>>, Failure> {
    let me = supervisor::owner_name();
    let options = LockOptions::new().ttl(args.ttl).wait(args.wait);
    let mut last = None;
    let on_taken = |holder: Option<LockHolder>| {
        if last.as_ref() != Some(&holder) && args.wait.is_none_or(|wait| !wait.is_zero()) {
            KVCTL.complain(&format!("waiting for {}, {}", quoted(name), held_by(holder.as_ref())));
        }
        last = Some(holder);
    };
    let lock = target.client.lock_as(name.clone(), &me, &options, on_taken).await;
    let lock = lock.map_err(|error| Failure::of(&key_action("lock", name), &error))?;
    Ok(lock.ok_or(last.flatten()))
}
