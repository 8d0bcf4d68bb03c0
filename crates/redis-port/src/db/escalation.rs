//! Evaluates on this node, and moves to a worker what is too much for the shard thread.

use std::sync::Arc;

use kvorum_frontend::memory::{Cost, Reservation};
use kvorum_redis::Error;
use kvorum_redis_leader::tier::{SHARD, SMALLER, Tier};

use crate::db::Db;
use crate::fault::Fault;

/// The least memory that a task gets on a worker.
const WORKER_BYTES: usize = 4 << 20;

/// Runs a task without side effects until a tier is enough: on this thread, on a worker, and there
/// with all the memory that a command may have. Also returns the memory of its result.
pub(crate) async fn escalate<T: Send + 'static>(
    db: Db<'_>,
    task: impl FnOnce(&mut Tier) -> Result<T, Error> + Clone + Send + 'static,
) -> Result<(T, Reservation), Fault> {
    let limits = db.client.account.limits();
    let mut granted = SHARD.memory_bytes();
    let mut tier = Tier::shard();
    let mut result = task.clone()(&mut tier);
    for bytes in [WORKER_BYTES.max(limits.command / 8), usize::MAX] {
        let is_covered =
            tier.is_worker() || db.client.account.can_spare(granted - tier.budget.memory_bytes());
        if tier.is_enough() && is_covered {
            break;
        }
        drop(result);
        let permit = db.acquire(Cost::UpTo(bytes)).await?;
        granted = permit.bytes;
        let task = task.clone();
        let leading = Arc::clone(&db.shared().leading);
        let database = db.database.number();
        let run = move || {
            let kill = Arc::default();
            let mut tier = Tier::worker(granted, leading.script_limits(), Arc::clone(&kill));
            (leading.running.run(database, &kill, || task(&mut tier)), tier, permit)
        };
        (result, tier, _) = db.shared().leading.workers.run(run).await?;
    }
    if tier.budget.lacks_memory() {
        return Err(limits.too_large(SMALLER).into());
    }
    let mut memory = db.client.account.hold(0);
    memory.grow(granted - tier.budget.memory_bytes(), SMALLER)?;
    Ok((result?, memory))
}
