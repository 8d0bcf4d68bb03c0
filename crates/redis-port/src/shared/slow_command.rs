//! Describes a unit that has held its database up.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kvorum_frontend::SlowCommand;
use kvorum_redis_leader::call::Sender;
use kvorum_redis_leader::slow_unit::SlowUnit;
use kvorum_redis_leader::{Database, Prepared, declared_keys};

/// How much of a request is kept, as in Redis.
const MAX_WORDS: usize = 32;
const MAX_WORD_BYTES: usize = 128;

pub(super) fn describe(unit: &SlowUnit, duration: Duration) -> SlowCommand {
    let Sender { node, address, user, name } = unit.sender().cloned().unwrap_or_default();
    let command = match unit.steps() {
        [only] => only.command.name().to_uppercase().replace('|', " "),
        _ => "EXEC".to_owned(),
    };
    SlowCommand {
        at_us: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64,
        duration_us: duration.as_micros() as u64,
        keyspace: Database::new(unit.database()).keyspace().to_owned(),
        command,
        key: Some(declared_keys(unit.steps()).next().map_or_default(|key| cut(key))),
        node,
        address,
        user,
        name: Some(name),
        words: words(unit.steps()),
    }
}

/// A command with its arguments, or `EXEC` with the names of its commands.
fn words(steps: &[Prepared]) -> Vec<Bytes> {
    let [Prepared { command, args, script }] = steps else {
        let names = steps.iter().map(|step| &step.args[0][..]);
        return first_words(std::iter::once(&b"EXEC"[..]).chain(names), 1 + steps.len());
    };
    let mut words = first_words(args.iter().map(|arg| &arg[..]), args.len());
    // Between the nodes, the digest stands for the source.
    if let Some(script) = script
        && matches!(command.name(), "eval" | "eval_ro")
    {
        words[1] = cut(&script.source);
    }
    words
}

fn first_words<'a>(words: impl Iterator<Item = &'a [u8]>, count: usize) -> Vec<Bytes> {
    let mut kept: Vec<_> = words.take(MAX_WORDS).map(cut).collect();
    if count > MAX_WORDS {
        kept[MAX_WORDS - 1] = format!("... ({} more arguments)", count - MAX_WORDS + 1).into();
    }
    kept
}

/// The copy does not keep the whole request in memory.
fn cut(word: &[u8]) -> Bytes {
    match word.split_at_checked(MAX_WORD_BYTES) {
        None | Some((_, [])) => Bytes::copy_from_slice(word),
        Some((start, rest)) => {
            [start, format!("... ({} more bytes)", rest.len()).as_bytes()].concat().into()
        }
    }
}
