//! Asks a collection's leader for its length and its consumer groups. This runs on a shard thread.
//! A replica's own pages would not do, because a flush leaves them torn for a moment.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::Right;
use kvorum_monitor::StreamGroup;
use kvorum_node::strong::Invocation;
use kvorum_node::{ClientOperation, ClientResponse};
use kvorum_record::KeyspaceId;
use kvorum_redis::{Entry, Reply, paged};
use kvorum_redis_leader::call::{GroupCall, Verdict, Words, decode_replies};

use super::{Admin, AdminError};
use crate::api::{Action, data};
use crate::codec::opaque::{decode_output, encode_call};
use crate::report::KEY_LABEL_BYTES;

/// A database that is held up must not hold up the pages and scrapes that would show it.
const TIMEOUT: Duration = Duration::from_secs(1);
const MAX_REPLY_BYTES: u64 = 1 << 20;
const MAX_GROUPS: usize = 100;
/// The one that fits the key's type succeeds.
const LENGTH_COMMANDS: [&str; 5] = ["llen", "zcard", "xlen", "scard", "hlen"];

/// Any collection. One that does not exist is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    pub(crate) length: u64,
    /// The consumer groups of a stream.
    pub(crate) groups: Option<Vec<StreamGroup>>,
}

impl Admin {
    /// `None` if the key holds a string, or cannot be read now.
    pub(crate) async fn queue(
        &self,
        keyspace: &str,
        key: Bytes,
    ) -> Result<Option<Queue>, AdminError> {
        let view = self.authorize(Action::new("queue", Right::Read).on_keyspace(keyspace))?.view();
        // A Redis database exists from its first write on.
        let Some(keyspace) = view.catalog.by_name(keyspace) else { return Ok(None) };
        if view.catalog.storage_id(keyspace.id).is_some_and(|id| view.catalog.has_journals(id)) {
            Ok(ask_leader(keyspace.id, key).await)
        } else {
            Ok(read_whole(keyspace.id, key).await)
        }
    }
}

async fn read_whole(keyspace: KeyspaceId, key: Bytes) -> Option<Queue> {
    let get = ClientOperation::Get { key, level: None, consistency: None };
    let response = data::call_internal(keyspace, TIMEOUT, get).await;
    let ClientResponse::Value { record, as_of_ms, .. } = response else { return None };
    let Some(record) = record.filter(|record| record.is_live(as_of_ms)) else {
        return Some(Queue::default());
    };
    let entry = Entry::from_tagged(record.tag(), record.entry()?.value)?;
    Some(Queue { length: paged::length(&entry)?, groups: None })
}

async fn ask_leader(keyspace: KeyspaceId, key: Bytes) -> Option<Queue> {
    let mut commands: Vec<_> =
        LENGTH_COMMANDS.map(|name| Words { args: vec![name.into(), key.clone()] }).into();
    commands.push(Words { args: vec!["xinfo".into(), "groups".into(), key.clone()] });
    let call = GroupCall {
        key: key.clone(),
        commands,
        reply_bytes: MAX_REPLY_BYTES,
        // Looking must neither take a worker nor keep the key from being evicted.
        has_short_timeout: true,
        is_no_use: true,
        ..GroupCall::default()
    };
    let mut invocation = Invocation::default();
    invocation.input = encode_call(&call);
    let operation = ClientOperation::procedure(key, invocation, None);
    let updated = data::call_internal(keyspace, TIMEOUT, operation).await.into_updated().ok()?;
    let Verdict::Replies(replies) = decode_output(updated.output)?.verdict? else {
        return None;
    };
    let replies = decode_replies(&replies)?;
    let groups = replies.get(LENGTH_COMMANDS.len()).and_then(groups);
    Some(Queue { length: replies.iter().find_map(count)?, groups })
}

fn groups(reply: &Reply) -> Option<Vec<StreamGroup>> {
    let Reply::Array(replies) = reply else { return None };
    let mut groups: Vec<_> = replies.iter().map(group).collect::<Option<_>>()?;
    groups.sort_by_key(|group| Reverse((group.lag.unwrap_or(u64::MAX), group.pending)));
    groups.truncate(MAX_GROUPS);
    Some(groups)
}

fn group(reply: &Reply) -> Option<StreamGroup> {
    let Reply::Map(fields) = reply else { return None };
    let field = |name: &'static str| {
        fields.iter().find(|(found, _)| *found == Reply::bulk(name)).map(|(_, value)| value)
    };
    let Reply::Bulk(name) = field("name")? else { return None };
    let mut group = StreamGroup::default();
    group.name = Bytes::copy_from_slice(&name[..name.len().min(KEY_LABEL_BYTES)]);
    group.consumers = count(field("consumers")?)?;
    group.pending = count(field("pending")?)?;
    group.lag = count(field("lag")?);
    Some(group)
}

fn count(reply: &Reply) -> Option<u64> {
    if let Reply::Integer(count) = reply { (*count).try_into().ok() } else { None }
}
