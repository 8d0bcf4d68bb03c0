//! `EVAL`, `EVALSHA` and `SCRIPT`: finds a script's source. `SCRIPT LOAD` stores the
//! source in a keyspace, so that every node has it; `EVAL` caches it on this node only.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_frontend::Right;
use kvorum_node::strong::{Condition, Expiry, Update};
use kvorum_redis::{Attribute, Command, Error, Reason, Reply};
use kvorum_redis_leader::messages::{Answer, Question};
use kvorum_redis_leader::script_cache::Storage;
use kvorum_redis_leader::{Database, ScriptSource, keys_and_arguments};
use kvorum_script::sha1_hex;
use prost::Message;

use super::pubsub;
use crate::db::Db;
use crate::fault::{Fault, Retry};
use crate::keyless::keyspace;

const NOT_BUSY: Error = Error::fixed("NOTBUSY No scripts in execution right now.");
const NO_SCRIPT: Error = Error::fixed("NOSCRIPT No matching script. Please use EVAL.");
const DIGEST_BYTES: usize = 40;
/// A longer source is compiled on a worker.
const INLINE_SOURCE_BYTES: usize = 8 << 10;
const CONCURRENT_LOOKUPS: usize = 16;

/// Checks such a command, and finds its script.
pub(crate) async fn resolve(
    db: Db<'_>,
    command: &Command,
    args: &[Bytes],
) -> Result<ScriptSource, Fault> {
    db.authorize(Right::Write)?;
    let is_digest = command.has(Attribute::ByDigest);
    if is_digest && args[1].len() != DIGEST_BYTES {
        return Err(NO_SCRIPT.into());
    }
    keys_and_arguments(args)?;
    Ok(if is_digest {
        ScriptSource {
            digest: args[1].to_ascii_lowercase().into(),
            source: find(db, &args[1]).await?.ok_or(NO_SCRIPT)?,
        }
    } else {
        ScriptSource { digest: cache(db, &args[1]).await?.into(), source: args[1].clone() }
    })
}

pub(crate) async fn load(db: Db<'_>, source: &Bytes) -> Result<Reply, Fault> {
    db.authorize(Right::Write)?;
    let digest = cache(db, source).await?;
    let cache = &db.shared().scripts;
    // From before the write, so that a flush in between leaves the script invalid.
    let storage = db.with_view(Storage::of);
    let key = Bytes::from(digest.clone());
    let value = source.clone();
    let expiry = Expiry::Ttl(Some(0));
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

pub(crate) async fn exist(db: Db<'_>, digests: &[Bytes]) -> Result<Reply, Fault> {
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
pub(crate) async fn flush(db: Db<'_>, options: &[Bytes]) -> Result<Reply, Fault> {
    if !keyspace::is_flush_mode(options) {
        return Err(Fault::refused("SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    let db = db.with(db.database.scripts());
    let mut retry = Retry::new(db.host(), false);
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

/// Stops the slow scripts in all databases that the client may write.
pub(crate) async fn kill(db: Db<'_>) -> Result<Reply, Fault> {
    let rights = db.client.principal.rights()?;
    let writable = Database::all().filter(|database| rights.may_write(database.keyspace()));
    let kill_in: Vec<_> = writable.map(Database::number).collect();
    let Some(first) = kill_in.first().copied().map(Database::new) else {
        return Err(NOT_BUSY.into());
    };
    let mut has_killed = db.shared().leading.running.kill(&kill_in);
    let question = Question { kill_in, ..Question::default() };
    for answer in pubsub::ask_all(db.with(first), question.encode_to_vec().into()).await? {
        has_killed |= Answer::decode(answer).is_ok_and(|answer| answer.has_killed);
    }
    if has_killed { Ok(Reply::OK) } else { Err(NOT_BUSY.into()) }
}

/// Caches a script if it compiles, and returns its digest.
async fn cache(db: Db<'_>, source: &Bytes) -> Result<String, Fault> {
    if source.len() > kvorum_script::MAX_SOURCE_BYTES {
        kvorum_script::check(source)?;
    }
    let digest = sha1_hex(source);
    let storage = db.with_view(Storage::of);
    let shared = db.shared();
    if shared.scripts.get(&digest, storage).is_none() {
        if source.len() <= INLINE_SOURCE_BYTES {
            kvorum_script::check(source)?;
        } else {
            let source = source.clone();
            shared.leading.workers.run(move || kvorum_script::check(&source)).await??;
        }
        shared.scripts.insert(&digest, source, storage);
    }
    Ok(digest)
}

async fn find(db: Db<'_>, digest: &[u8]) -> Result<Option<Bytes>, Fault> {
    let digest = str::from_utf8(digest).ok().filter(|digest| digest.len() == DIGEST_BYTES);
    let Some(digest) = digest.map(str::to_ascii_lowercase) else { return Ok(None) };
    let storage = db.with_view(Storage::of);
    let cache = &db.shared().scripts;
    if let Some(source) = cache.get(&digest, storage) {
        return Ok(Some(source));
    }
    let key = Bytes::from(digest.clone());
    let found = Box::pin(db.with(db.database.scripts()).read(&key)).await?;
    // Whoever may write to the keyspace directly must not be able to replace a script.
    let source = found
        .slot
        .into_entry()
        .map(|entry| entry.bytes)
        .filter(|source| sha1_hex(source) == digest);
    if let Some(source) = &source {
        cache.insert(&digest, source, storage);
    }
    Ok(source)
}
