//! Commands in a database with journals. They run on the leader of their keys' group, where each
//! command, script or transaction is atomic. `docs/internals/redis.md` has the rules.

mod blocking;
pub(crate) mod joined_pipeline;
mod large_call;
mod large_string;
pub(crate) mod ranges;
mod request;
mod split;
pub(crate) mod transaction;
mod wake_ups;

use kvorum_redis::{Attribute, Reply};
use kvorum_redis_leader::call::Mode;
use kvorum_redis_leader::{Prepared, Resolved};
use kvorum_ring::Placement;

use crate::db::Db;
use crate::fault::{Fault, malformed};
use crate::keyless::scripts;
use request::run_step;

/// Finds a command's script. It takes the arguments, unless it fails.
pub(crate) async fn prepare(
    db: Db<'_>,
    Resolved { command, args }: &mut Resolved,
) -> Result<Prepared, Fault> {
    let mut script = None;
    if command.has(Attribute::Script) {
        script = Some(Box::pin(scripts::resolve(db, command, args)).await?);
    }
    Ok(Prepared { command, args: std::mem::take(args), script })
}

/// Runs the first of a pipeline's consecutive commands in one group, and as many more as it can.
/// Returns their replies, or `None` if the first has to run alone.
pub(crate) async fn run_pipelined(db: Db<'_>, commands: &mut [Resolved]) -> Option<Vec<Reply>> {
    let mut steps = Vec::with_capacity(commands.len());
    for command in &mut *commands {
        if large_string::positions(command.command, &command.args).next().is_some() {
            break;
        }
        let Ok(step) = prepare(db, command).await else { break };
        steps.push(step);
    }
    let mut result = Ok(None);
    if !steps.is_empty() && db.has_journals() {
        result = request::run(db, &mut steps, Mode::Pipeline, &mut Vec::new()).await;
    }
    for (command, step) in commands.iter_mut().zip(&mut steps) {
        command.args = std::mem::take(&mut step.args);
    }
    let fault = match result {
        Ok(Some(replies)) if replies.len() <= steps.len() => return Some(replies),
        Ok(Some(_)) => malformed(),
        Ok(None) => return None,
        Err(Fault::NotNext) => return Some(Vec::new()),
        // Any of them may have run, so none may run again.
        Err(fault @ Fault::Indeterminate(..)) => fault,
        // The database has been converted meanwhile.
        Err(_) if !db.has_journals() => return None,
        // A refused write must not fail the reads around it.
        Err(Fault::Refused(_)) if steps.len() > 1 => return None,
        // The first command's journal is unavailable, and those of the others may not be.
        Err(fault) if db.crosses_journals => return Some(vec![fault.into()]),
        Err(fault) => fault,
    };
    Some(vec![fault.into(); steps.len()])
}

/// Runs any command outside a transaction.
pub(crate) async fn run(db: Db<'_>, mut command: Resolved) -> Result<Reply, Fault> {
    let mut step = prepare(db, &mut command).await?;
    if let Some(blocking) = step.command.blocking(&step.args) {
        return blocking::run(db, &mut step, blocking).await;
    }
    if db.shared().placement(db.database) == Placement::Tag && split::is_split(&step) {
        return Box::pin(split::run(db, &step)).await;
    }
    run_step(db, &mut step, Mode::Pipeline).await
}
