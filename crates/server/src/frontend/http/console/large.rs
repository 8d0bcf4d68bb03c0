//! The start of a value that is too large for a get. Redis commands run on a local copy, which
//! loads the pages that they miss.

use bytes::Bytes;
use kvorum_redis::collections::{Collection, StreamId, StreamPart};
use kvorum_redis::database::{Database, Rows, Settings};
use kvorum_redis::{Budget, Context, Entry, Extent, Interruption, Kind, Reply, paged};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::STORE_TIMEOUT;
use super::encode::blob;
use super::value::{MAX_ITEMS, MAX_VALUE_BYTES, elements};
use crate::api::admin::{PagedValue, Reader};

/// No further page is loaded once the copy has this size.
const MAX_LOADED_BYTES: usize = 1 << 20;
const MAX_STEPS: u64 = 10_000_000;

/// As [`preview`](super::value::preview), with fewer elements if time or memory runs out.
pub(super) async fn preview(reader: &Reader, key: Bytes) -> Option<Value> {
    let deadline = Instant::now() + STORE_TIMEOUT;
    let mut copy =
        Partial { value: PagedValue::open(reader, key, STORE_TIMEOUT).await?, miss: None };
    let entry = copy.entry()?;
    let kind = entry.kind;
    let mut start = json!({ "text": null, "hex": "" });
    let mut collection = Value::Null;
    if kind == Kind::String {
        let Reply::Bulk(bytes) =
            copy.run(&format!("getrange k 0 {MAX_VALUE_BYTES}"), deadline).await?
        else {
            return None;
        };
        start = blob(&bytes, MAX_VALUE_BYTES);
    } else {
        collection = first_elements(&mut copy, kind, deadline).await?;
    }
    start["bytes"] = paged::flat_bytes(&entry).into();
    start["cut"] = true.into();
    let now_ms = reader.admin().unix_ms();
    let value = json!({
        "type": kind.name(),
        "value": start,
        "expires_at_ms": entry.expires_at_ms,
        "ttl_ms": entry.expires_at_ms.map(|at_ms| at_ms.saturating_sub(now_ms)),
        "collection": collection,
        "too_large": true,
    });
    Some(json!({ "error": null, "found": true, "sibling_count": 1, "values": [value] }))
}

async fn first_elements(copy: &mut Partial, kind: Kind, deadline: Instant) -> Option<Value> {
    let [length, _] = commands(kind, 1);
    let Reply::Integer(count) = copy.run(&length, deadline).await? else { return None };
    let mut collection = json!({ "items": [] });
    for limit in [1, 10, MAX_ITEMS] {
        let [_, start] = commands(kind, limit);
        let reply = copy.run(&start, deadline).await;
        let Some(first) = reply.and_then(|reply| decode(kind, &reply)) else { break };
        collection = elements(&first)?;
    }
    let shown = collection["items"].as_array().map_or(0, Vec::len);
    collection["count"] = count.into();
    collection["cut"] = (count > shown as i64).into();
    Some(collection)
}

/// The commands for the number of elements, and for the first ones.
fn commands(kind: Kind, limit: usize) -> [String; 2] {
    let last = limit - 1;
    match kind {
        Kind::Hash => ["hlen k".into(), format!("hscan k 0 count {limit}")],
        Kind::Set => ["scard k".into(), format!("sscan k 0 count {limit}")],
        Kind::SortedSet => ["zcard k".into(), format!("zrange k 0 {last} withscores")],
        Kind::Stream => ["xlen k".into(), format!("xrange k - + count {limit}")],
        _ => ["llen k".into(), format!("lrange k 0 {last}")],
    }
}

fn decode(kind: Kind, reply: &Reply) -> Option<Collection> {
    Some(match (kind, reply) {
        (Kind::Hash, Reply::Array(page)) => Collection::Hash(pairs(&strings(page.last()?))),
        (Kind::Set, Reply::Array(page)) => Collection::Set(strings(page.last()?)),
        (Kind::List, Reply::Array(_)) => Collection::List(strings(reply)),
        (Kind::SortedSet, Reply::Pairs(members)) => {
            let members = members.iter().filter_map(|pair| match pair {
                (Reply::Bulk(member), Reply::Double(score)) => Some((member.clone(), *score)),
                _ => None,
            });
            Collection::SortedSet(members.collect())
        }
        (Kind::Stream, Reply::Array(entries)) => {
            let entries = entries.iter().map(strings).filter_map(|words| {
                let id = StreamId::parse(words.first()?).ok()?;
                Some(StreamPart::Entry { id, fields: pairs(&words[1..]) })
            });
            Collection::Stream(entries.collect())
        }
        _ => return None,
    })
}

fn strings(reply: &Reply) -> Vec<Bytes> {
    match reply {
        Reply::Bulk(string) => vec![string.clone()],
        Reply::Array(parts) => parts.iter().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

fn pairs(words: &[Bytes]) -> Vec<(Bytes, Bytes)> {
    words.as_chunks::<2>().0.iter().map(|[name, value]| (name.clone(), value.clone())).collect()
}

/// A database in which every key has this value.
struct Partial {
    value: PagedValue,
    miss: Option<u32>,
}

impl Partial {
    fn entry(&self) -> Option<Entry> {
        let root = &self.value.root;
        let kind = Kind::from_tag(root.tag as u8)?;
        let mut entry = Entry::new(kind, root.value.clone(), root.expires_at_ms);
        entry.extent = root.extent.map(|extent| Extent::new(extent.id(), extent.count));
        Some(entry)
    }

    async fn run(&mut self, command: &str, deadline: Instant) -> Option<Reply> {
        let args: Vec<Bytes> = command.split(' ').map(|word| word.to_owned().into()).collect();
        let settings = Settings::new(0, Context::new(0, 0));
        loop {
            let mut budget = Budget::new(MAX_STEPS);
            let reply = Database::new(self, settings).call_from_script(&args, true, &mut budget);
            let Some(number) = self.miss.take() else { return reply.ok() };
            if self.value.pages.values().map(Bytes::len).sum::<usize>() >= MAX_LOADED_BYTES {
                return None;
            }
            timeout_at(deadline, self.value.load(number)).await.ok().flatten()?;
        }
    }
}

impl Rows for Partial {
    fn get(&mut self, _: &Bytes) -> Result<Option<Entry>, Interruption> {
        Ok(self.entry())
    }

    fn page(&mut self, _: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        let Some(page) = self.value.pages.get(&number) else {
            self.miss = Some(number);
            return Err(Interruption::Unavailable);
        };
        Ok(Some(page.clone()))
    }

    fn new_id(&mut self) -> u128 {
        0
    }
}
