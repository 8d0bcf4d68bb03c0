//! `MGET`, `MSET`, `DEL` and their like with placement `tag`: one command for each slot.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Reason, Reply};
use kvorum_ring::Placement;

use super::call::Mode;
use super::{Step, run_step};
use crate::api::Incompatibility;
use crate::frontend::redis::store::db::Db;
use crate::frontend::redis::store::fault::Fault;
use crate::frontend::redis::store::several::{self, CONCURRENT_KEYS};

pub(super) fn is_split(Step { command, args, .. }: &Step) -> bool {
    let slots = || command.keys(args).map(|key| Placement::Tag.token_of(key));
    matches!(command.name(), "mget" | "mset" | "del" | "unlink" | "exists" | "touch")
        && slots().min() != slots().max()
}

pub(super) async fn run(db: Db<'_>, Step { command, args, .. }: &Step) -> Result<Reply, Fault> {
    db.authorize(several::right(command))?;
    several::check_sizes(db, command, args)?;
    let mut memory = several::reserve(db, args.len() / 8).await?;
    let width = if command.needs_space() { 2 } else { 1 };
    let mut slots = BTreeMap::<_, Vec<_>>::new();
    for index in (1..args.len()).step_by(width) {
        slots.entry(Placement::Tag.token_of(&args[index])).or_default().push(index);
    }
    let run = |indexes: Vec<usize>| async move {
        let mut step = Step { command, args: args[..1].to_vec(), script: None };
        indexes.iter().for_each(|index| step.args.extend_from_slice(&args[*index..][..width]));
        (indexes, run_step(db.patient(), &mut step, Mode::Pipeline).await)
    };
    let mut results = stream::iter(slots.into_values()).map(run).buffer_unordered(CONCURRENT_KEYS);
    let mut combined = match command.name() {
        "mget" => Reply::Array(vec![Reply::Null; args.len() - 1]),
        "mset" => Reply::OK,
        _ => Reply::Integer(0),
    };
    while let Some((indexes, result)) = results.next().await {
        let reply = result.and_then(|reply| match reply {
            Reply::Error(error) => Err(error.into()),
            reply => Ok(reply),
        });
        match (reply, &mut combined) {
            (Ok(Reply::Integer(count)), Reply::Integer(sum)) => *sum += count,
            (Ok(Reply::Array(values)), Reply::Array(all)) => {
                for (index, value) in indexes.into_iter().zip(values) {
                    memory.grow(reply_bytes(&value), several::FEWER_KEYS)?;
                    all[index - 1] = value;
                }
            }
            (Ok(_), _) => {}
            (Err(fault), _) if command.is_write() => {
                let why = format!(
                    "the command is atomic only for each slot, and may have run on some: {}",
                    fault.why()
                );
                return Err(Fault::Indeterminate(why, Some(Reason::MultiKeyInterrupted)));
            }
            (Err(fault), _) => return Err(fault),
        }
    }
    if command.is_write() {
        db.shared().counters().count_incompatibility(&Incompatibility::NON_ATOMIC_WRITE);
    }
    Ok(combined)
}
