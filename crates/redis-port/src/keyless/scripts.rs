//! `EVAL`, `EVALSHA` and `SCRIPT`: finds a script's source and its key. `SCRIPT LOAD` stores the
//! source in a keyspace, so that every node has it; `EVAL` caches it on this node only.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_node::strong::{Condition, Expiry, Update};
use kvorum_redis::{Command, Error, Reason, Reply, Script, Slot, Step, number};
use kvorum_script::sha1_hex;

use super::db::Db;
use super::evaluator::{Ending, Tier, escalate};
use super::fault::{Fault, Retry};
use super::script_cache::Storage;
use super::task::Task;
use super::{Args, keyspace};
use crate::api::{Right, data};

/// A script cannot be stopped by hand, because its limits stop it.
pub(super) const NOT_BUSY: Error = Error::fixed("NOTBUSY No scripts in execution right now.");
const NO_SCRIPT: Error = Error::fixed("NOSCRIPT No matching script. Please use EVAL.");
const DIGEST_BYTES: usize = 40;
/// A longer source is compiled on a worker.
const INLINE_SOURCE_BYTES: usize = 8 << 10;
const CONCURRENT_LOOKUPS: usize = 16;

pub(super) fn is_eval(command: &Command) -> bool {
    matches!(command.name(), "eval" | "evalsha" | "eval_ro" | "evalsha_ro")
}

#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) digest: Bytes,
    pub(super) source: Bytes,
}

/// The `KEYS` and `ARGV` of `EVAL` and its relatives.
pub(super) fn keys_and_arguments(args: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), Error> {
    let count = usize::try_from(number::parse_integer(&args[2])?)
        .map_err(|_| Error::fixed("ERR Number of keys can't be negative"))?;
    args[3..]
        .split_at_checked(count)
        .ok_or(Error::fixed("ERR Number of keys can't be greater than number of args"))
}

/// Checks such a command, and finds its script.
pub(super) async fn resolve(
    db: Db<'_>,
    command: &Command,
    args: &[Bytes],
) -> Result<Source, Fault> {
    db.authorize(Right::Write)?;
    let is_digest = command.name().starts_with("evalsha");
    if is_digest && args[1].len() != DIGEST_BYTES {
        return Err(NO_SCRIPT.into());
    }
    keys_and_arguments(args)?;
    Ok(if is_digest {
        Source {
            digest: args[1].to_ascii_lowercase().into(),
            source: find(db, &args[1]).await?.ok_or(NO_SCRIPT)?,
        }
    } else {
        Source { digest: cache(db, &args[1]).await?.into(), source: args[1].clone() }
    })
}

/// Finds the one key that a script can have in a database without journals.
pub(super) async fn prepare(db: Db<'_>, command: &Command, args: Args) -> Result<Task, Fault> {
    let source = resolve(db, command, &args).await?.source;
    let (keys, rest) = keys_and_arguments(&args)?;
    let only_key = keys.first().filter(|first| keys.iter().all(|key| key == *first)).cloned();
    let script = Script::new(source, keys.to_vec(), rest.to_vec(), command.name().ends_with("_ro"));
    let ending = match only_key {
        Some(key) => Ending::NeedsKey(key),
        None => Box::pin(run_without_key(db, &script)).await?,
    };
    Ok(match ending {
        Ending::Reply(reply) => Task::Done(reply),
        Ending::NeedsKey(key) => Task::OnKey((db.database, key), Step::Script(script)),
    })
}

pub(super) async fn load(db: Db<'_>, source: &Bytes) -> Result<Reply, Fault> {
    db.authorize(Right::Write)?;
    let (digest, cache) = (cache(db, source).await?, &db.shared().scripts);
    // From before the write, so that a flush in between leaves the script invalid.
    let storage = data::with_view(Storage::of);
    let key = Bytes::from(digest.clone());
    let (value, expiry) = (source.clone(), Expiry::Ttl(Some(0)));
    let update = Update::Set { condition: Condition::Always, value, expiry };
    let scripts = db.with(db.database.scripts());
    let stored = scripts.update(&key, update, source.len()).await;
    stored.map_err(|fault| match fault {
        Fault::Refused(error) if source.len() > scripts.context(&key).max_value_bytes => {
            Fault::Refused(error.with_reason(Reason::ValueSize))
        }
        // Storing a script twice does no harm.
        fault => fault.in_preparation(),
    })?;
    cache.insert(&digest, source, storage);
    Ok(Reply::Bulk(key))
}

pub(super) async fn exist(db: Db<'_>, digests: &[Bytes]) -> Result<Reply, Fault> {
    db.authorize(Right::Read)?;
    let exists = |index: usize| async move {
        let source = find(db.patient(), &digests[index]).await?;
        Ok::<_, Fault>(Reply::Integer(source.is_some().into()))
    };
    let replies = stream::iter(0..digests.len()).map(exists).buffered(CONCURRENT_LOOKUPS);
    Ok(Reply::Array(replies.try_collect().await?))
}

/// Truncates the keyspace. It is created first, since its new storage id is what makes the other
/// nodes forget the scripts that they have from `EVAL`.
pub(super) async fn flush(db: Db<'_>, options: &[Bytes]) -> Result<Reply, Fault> {
    if !keyspace::is_flush_mode(options) {
        return Err(Fault::refused("SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    let (db, mut retry) = (db.with(db.database.scripts()), Retry::new(false));
    loop {
        let attempt = async {
            db.open_for_writing(&retry).await?;
            keyspace::truncate(db, &[db.database], &retry).await
        };
        match attempt.await {
            Ok(()) => return Ok(Reply::OK),
            Err(fault) => retry.after(fault).await?,
        }
    }
}

/// Caches a script if it compiles, and returns its digest.
async fn cache(db: Db<'_>, source: &Bytes) -> Result<String, Fault> {
    if source.len() > kvorum_script::MAX_SOURCE_BYTES {
        kvorum_script::check(source)?;
    }
    let (digest, storage, shared) = (sha1_hex(source), data::with_view(Storage::of), db.shared());
    if shared.scripts.get(&digest, storage).is_none() {
        if source.len() <= INLINE_SOURCE_BYTES {
            kvorum_script::check(source)?;
        } else {
            let source = source.clone();
            shared.runtime.workers.run(move || kvorum_script::check(&source)).await??;
        }
        shared.scripts.insert(&digest, source, storage);
    }
    Ok(digest)
}

async fn find(db: Db<'_>, digest: &[u8]) -> Result<Option<Bytes>, Fault> {
    let digest = str::from_utf8(digest).ok().filter(|digest| digest.len() == DIGEST_BYTES);
    let Some(digest) = digest.map(str::to_ascii_lowercase) else { return Ok(None) };
    let (storage, cache) = (data::with_view(Storage::of), &db.shared().scripts);
    if let Some(source) = cache.get(&digest, storage) {
        return Ok(Some(source));
    }
    let key = Bytes::from(digest.clone());
    let found = Box::pin(db.with(db.database.scripts()).read(&key)).await?;
    // Whoever may write to the keyspace directly must not be able to replace a script.
    let source = found.slot.into_entry().map(|it| it.bytes).filter(|it| sha1_hex(it) == digest);
    source.iter().for_each(|source| cache.insert(&digest, source, storage));
    Ok(source)
}

/// Runs a script until it ends or touches a key.
async fn run_without_key(db: Db<'_>, script: &Script) -> Result<Ending, Fault> {
    db.admit(Right::Write)?;
    let context = db.context(&[]);
    let script = std::sync::Arc::new(script.clone());
    let run =
        move |tier: &mut Tier| Ok(tier.run_script(&script, None, &mut Slot::new(None, context))?);
    // Perhaps nothing else here waits, and a transaction of such scripts would keep the thread.
    tokio::task::yield_now().await;
    Ok(escalate(db, run).await?.0)
}
