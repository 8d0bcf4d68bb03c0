//! `MGET`, `MSET`, `DEL` and their like with placement `tag`: one command for each slot.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Attribute, Reason, Reply};
use kvorum_redis_leader::Prepared;
use kvorum_redis_leader::call::Mode;
use kvorum_ring::Placement;

use super::request::run_step;
use crate::db::sizes::{CONCURRENT_KEYS, FEWER_KEYS};
use crate::db::{Db, right_for, sizes};
use crate::fault::Fault;
use crate::usage::Incompatibility;

pub(crate) fn is_split(Prepared { command, args, .. }: &Prepared) -> bool {
    let slots = || command.keys(args).map(|key| Placement::Tag.token_of(key));
    command.has(Attribute::PerKey) && slots().min() != slots().max()
}

pub(crate) async fn run(
    db: Db<'_>,
    Prepared { command, args, .. }: &Prepared,
) -> Result<Reply, Fault> {
    db.authorize(right_for(command))?;
    // A write that fails below is indeterminate, because it may have run on other slots.
    db.check_mode(right_for(command))?;
    sizes::check_sizes(db, command, args).await?;
    let mut memory = sizes::reserve(db, args.len() / 8).await?;
    let width = if command.needs_space() { 2 } else { 1 };
    let mut slots = BTreeMap::<_, Vec<_>>::new();
    for index in (1..args.len()).step_by(width) {
        slots.entry(Placement::Tag.token_of(&args[index])).or_default().push(index);
    }
    let run = |indexes: Vec<usize>| async move {
        let mut step = Prepared { command, args: args[..1].to_vec(), script: None };
        for index in &indexes {
            step.args.extend_from_slice(&args[*index..][..width]);
        }
        (indexes, run_step(db.patient(), &mut step, Mode::Pipeline).await)
    };
    let mut results = stream::iter(slots.into_values()).map(run).buffer_unordered(CONCURRENT_KEYS);
    let mut combined = if command.has(Attribute::ReturnsEachKey) {
        Reply::Array(vec![Reply::Null; args.len() - 1])
    } else if command.has(Attribute::Stores) {
        Reply::OK
    } else {
        Reply::Integer(0)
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
                    memory.grow(reply_bytes(&value), FEWER_KEYS)?;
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
        db.client.counters().count_incompatibility(&Incompatibility::NON_ATOMIC_WRITE);
    }
    Ok(combined)
}
