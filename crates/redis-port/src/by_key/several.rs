//! Commands that treat each of their keys separately, such as `MGET` and `DEL`.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Command, Kind, Reason, Reply, Step};

use crate::by_key::program;
use crate::db::sizes::CONCURRENT_KEYS;
use crate::db::{Db, right_for, sizes};
use crate::fault::Fault;
use crate::shared::client::Piece;

/// `MGET`. A reply that is too large to hold is sent as it is read, except for its last element,
/// which is returned. After a failure, the remaining elements of such a reply are errors.
pub(crate) async fn get(db: Db<'_>, keys: &[Bytes]) -> Result<Reply, Fault> {
    let account = &db.client.account;
    let read = |index: usize| db.patient().read(&keys[index]);
    let mut reads = stream::iter(0..keys.len()).map(read).buffered(CONCURRENT_KEYS);
    let mut limit = account.limits().command / 4;
    let mut header = Some(keys.len());
    let mut elements = Vec::new();
    let mut memory = account.hold(0);
    let mut failure: Option<Reply> = None;
    for _ in keys {
        if memory.bytes() > limit {
            let elements = std::mem::take(&mut elements);
            db.client.send_piece(Piece { header: header.take(), elements }).await;
            memory = account.hold(0);
            limit = 1 << 20;
        }
        let element = match &failure {
            Some(failure) => failure.clone(),
            None => match reads.next().await.expect("there is a read for each key") {
                Ok(found) => found.slot.get(Kind::String).unwrap_or(None).into(),
                Err(fault) if header.is_some() => return Err(fault),
                Err(fault) => failure.insert(fault.into()).clone(),
            },
        };
        memory.add(reply_bytes(&element));
        elements.push(element);
    }
    let Some(last) = elements.pop_if(|_| header.is_none()) else {
        return Ok(Reply::Array(elements));
    };
    db.client.send_piece(Piece { header, elements }).await;
    Ok(last)
}

/// `DEL`, `EXISTS`, `MSET` and their like, as one command per key. After a failure, no more start.
pub(crate) async fn each(
    db: Db<'_>,
    command: &'static Command,
    args: &[Bytes],
) -> Result<Reply, Fault> {
    db.authorize(right_for(command))?;
    sizes::check_sizes(db, command, args).await?;
    let width = if command.needs_space() { 2 } else { 1 };
    let count = (args.len() - 1) / width;
    let of_key = |index: usize| &args[1 + index * width..][..width];
    // The last value of a key wins. This takes less memory than the arguments.
    let pairs = if width == 2 { 0..count } else { 0..0 };
    let last: &HashMap<_, _> = &pairs.map(|index| (&of_key(index)[0], index)).collect();
    let has_failed = &AtomicBool::new(false);
    let run = |index: usize| async move {
        let key = &of_key(index)[0];
        if has_failed.load(Ordering::Relaxed) {
            return None;
        }
        if last.get(key).is_some_and(|last| *last != index) {
            return Some(Ok(Reply::OK));
        }
        let step = Step::Command(command, [&args[..1], of_key(index)].concat());
        Some(match program::run_step(db.patient(), key, step).await {
            Ok(Reply::Error(error)) => Err(error.into()),
            result => result,
        })
    };
    let mut results = stream::iter(0..count).map(run).buffered(CONCURRENT_KEYS).enumerate();
    let mut sum = None;
    let mut first_fault = None;
    let mut touched = 0;
    while let Some((index, Some(result))) = results.next().await {
        if matches!(result, Ok(_) | Err(Fault::Indeterminate(..))) {
            touched = index + 1;
        }
        match result {
            Ok(Reply::Integer(keys)) => *sum.get_or_insert(0) += keys,
            Ok(_) => {}
            Err(fault) => {
                has_failed.store(true, Ordering::Relaxed);
                first_fault.get_or_insert((index, fault));
            }
        }
    }
    match first_fault {
        None => Ok(sum.map_or(Reply::OK, Reply::Integer)),
        Some((done, fault)) if touched > 0 && command.is_write() => Err(Fault::Indeterminate(
            format!(
                "the command is not atomic across keys, and has run on the first {done} of its \
                 {count} keys, and perhaps on the next {}: {}",
                touched - done,
                fault.why()
            ),
            Some(Reason::MultiKeyInterrupted),
        )),
        Some((_, fault)) => Err(fault),
    }
}
