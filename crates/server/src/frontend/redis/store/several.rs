//! Commands over several keys. Each key is read or written atomically, but not all at one instant.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kvorum_redis::{Command, Error, Gather, Reply, Split, Step, number};

use super::DATABASES;
use super::db::{Db, check_key};
use super::fault::{Fault, Retry};
use super::memory::weight;
use super::program::{self, contended, write_back};
use crate::api::Right;
use crate::api::database::Database;

/// The keys of one command that are in flight together.
pub(super) const CONCURRENT_KEYS: usize = 64;
/// Larger inputs are combined on a worker.
const INLINE_BYTES: usize = 16 << 10;
/// The same for `LCS`, which takes quadratic time.
const INLINE_LCS_BYTES: usize = 512;
const FEWER_KEYS: &str = "name fewer keys at a time";

pub(super) fn right(command: &Command) -> Right {
    if command.is_write() { Right::Write } else { Right::Read }
}

/// Runs one command per key. After a failure, it starts no more of them.
pub(super) async fn split(db: Db<'_>, command: &Command, split: Split) -> Result<Reply, Fault> {
    db.authorize(right(command))?;
    let (db, parts, has_failed) = (db.patient(), split.parts(), &AtomicBool::new(false));
    if command.needs_space() {
        parts.iter().try_for_each(|(key, _)| check_key(key))?;
    }
    let run = |index: usize| async move {
        let (key, step) = &parts[index];
        match has_failed.load(Ordering::Relaxed) {
            true => None,
            false => Some(program::run_step(db, key, step.clone()).await),
        }
    };
    let mut results = stream::iter(0..parts.len()).map(run).buffered(CONCURRENT_KEYS);
    let mut memory = db.shared().memory.reserve(FEWER_KEYS);
    let (mut replies, mut first_fault, mut may_be_applied) = (Vec::new(), None, false);
    while let Some(Some(result)) = results.next().await {
        may_be_applied |= matches!(result, Ok(_) | Err(Fault::Indeterminate(_)));
        match result.and_then(|reply| memory.grow(weight(&reply)).map(|()| reply)) {
            Ok(reply) => replies.push(reply),
            Err(fault) => {
                has_failed.store(true, Ordering::Relaxed);
                first_fault.get_or_insert(fault);
            }
        }
    }
    match first_fault {
        None => {
            // A key that is named twice is read once, but sent twice.
            let reply = split.combine(replies);
            memory.grow(weight(&reply).saturating_sub(memory.bytes()))?;
            Ok(reply)
        }
        Some(fault) if may_be_applied && command.is_write() => Err(Fault::Indeterminate(format!(
            "the command may have changed only some of its keys: {}",
            fault.why()
        ))),
        Some(fault) => Err(fault),
    }
}

/// Reads all keys, evaluates the command, and writes the changed ones back.
pub(super) async fn gather(
    db: Db<'_>,
    command: &Command,
    args: &[Bytes],
    gather: Gather,
) -> Result<Reply, Fault> {
    db.authorize(right(command))?;
    let (db, gather, mut retry) = (db.patient(), Arc::new(gather), Retry::new(true));
    let keys = gather.keys();
    let inline_bytes = match command.name() {
        "rename" | "renamenx" | "copy" => usize::MAX,
        "lcs" => INLINE_LCS_BYTES,
        // A key is processed as often as it is named.
        _ => INLINE_BYTES / (1 + command.keys(args).count() - keys.len()),
    };
    loop {
        let mut memory = db.shared().memory.reserve(FEWER_KEYS);
        let (mut slots, mut versions) = (Vec::new(), Vec::new());
        let read = |index: usize| db.read(&keys[index]);
        let mut reads = stream::iter(0..keys.len()).map(read).buffered(CONCURRENT_KEYS);
        while let Some(found) = reads.next().await.transpose()? {
            let bytes = found.slot.entry().map_or(0, |entry| entry.bytes.len());
            memory.grow(size_of_val(&found) + bytes)?;
            versions.push(found.version);
            slots.push(found.slot);
        }
        let (reply, writes) = if memory.bytes() <= inline_bytes {
            gather.evaluate(slots)
        } else {
            let gather = Arc::clone(&gather);
            db.shared().workers.run(move || gather.evaluate(slots)).await?
        };
        let mut writes = writes.into_iter();
        if let Some((index, step)) = writes.next()
            && !write_back(db, &keys[index], versions[index], step).await?
        {
            retry.after(contended()).await?;
            continue;
        }
        // A source that has changed meanwhile stays, as if that write had come after the command.
        for (index, step) in writes {
            write_back(db, &keys[index], versions[index], step).await.map_err(|fault| {
                let why = fault.why();
                Fault::Indeterminate(format!(
                    "the destination is written, but the source may still exist: {why}"
                ))
            })?;
        }
        return Ok(reply);
    }
}

/// `COPY`, whose destination may be in another database.
pub(super) async fn copy(db: Db<'_>, args: &[Bytes]) -> Result<Reply, Fault> {
    let (source, destination) = (&args[1], &args[2]);
    let (mut target, mut replaces) = (db.patient(), false);
    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        if option.eq_ignore_ascii_case(b"replace") {
            replaces = true;
        } else if option.eq_ignore_ascii_case(b"db") {
            target = target.with(parse_database(options.next().ok_or(Error::SYNTAX)?)?);
        } else {
            return Err(Error::SYNTAX.into());
        }
    }
    if (db.database, source) == (target.database, destination) {
        return Err(Fault::refused("source and destination objects are the same"));
    }
    target.authorize(Right::Write)?;
    let mut retry = Retry::new(true);
    loop {
        let entry = db.patient().read(source).await?.slot.into_entry();
        let version = target.read(destination).await?.version;
        let Some(entry) = entry.filter(|_| replaces || version == 0) else {
            return Ok(Reply::Integer(0));
        };
        if write_back(target, destination, version, Step::Store(entry)).await? {
            return Ok(Reply::Integer(1));
        }
        retry.after(contended()).await?;
    }
}

fn parse_database(text: &[u8]) -> Result<Database, Fault> {
    let Ok(number) = i32::try_from(number::parse_integer(text)?) else {
        let (min, max) = (i32::MIN, i32::MAX);
        let why = format_args!("value is out of range, value must between {min} and {max}");
        return Err(Fault::refused(why));
    };
    let number = u8::try_from(number).ok().filter(|number| *number < DATABASES);
    number.map(Database::new).ok_or_else(|| Fault::refused("DB index is out of range"))
}
