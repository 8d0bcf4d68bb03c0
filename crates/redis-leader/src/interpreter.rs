//! The entry point through which a shard runs Redis: it decodes calls into procedures, and reads
//! the Redis values that are stored in pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_node::strong::{Interpreter, Procedure};
use kvorum_record::{Record, StoredKey};
use kvorum_redis::paged::StringRoot;
use kvorum_redis::{Attribute, Command, Kind, Notifications, paged};
use prost::Message;

use crate::call::{GroupCall, LargeString, Mode, StandIn, Words};
use crate::command::{Prepared, ScriptSource, declared_keys};
use crate::database::Database;
use crate::pipeline_runner::CombinedProcedure;
use crate::procedure::CallProcedure;
use crate::script_cache::Storage;
use crate::services::Leader;
use crate::{messages, unit};

/// Reading a whole value prefetches one page for this many of its bytes. It does not prefetch all
/// pages, because a value that has shrunk may own far more than it uses.
const BYTES_PER_PREFETCH: usize = 512;

#[derive(Debug)]
pub struct RedisInterpreter(pub Arc<Leader>);

impl RedisInterpreter {
    /// Takes the commands out of a call; `None` if this node does not know one of them.
    fn prepare(&self, call: &mut GroupCall) -> Option<Vec<Prepared>> {
        let cache = &self.0.scripts;
        // Keep the sent scripts here too. They may not all fit in the cache, which could evict one
        // before its command is looked up below.
        let mut sent = BTreeMap::new();
        for source in call.sources.drain(..) {
            let digest = kvorum_script::sha1_hex(&source);
            cache.insert(&digest, &source, Storage::default());
            sent.insert(digest, source);
        }
        let find = |digest: &Bytes| {
            let name = str::from_utf8(digest).ok()?;
            let source = sent.get(name).cloned().or_else(|| cache.get(name, Storage::default()))?;
            Some(ScriptSource { digest: digest.clone(), source })
        };
        let mut steps = Vec::with_capacity(call.commands.len());
        for Words { args } in call.commands.drain(..) {
            let command = Command::resolve(&args).ok()?;
            let script = if command.has(Attribute::Script) { find(&args[1]) } else { None };
            steps.push(Prepared { command, args, script });
        }
        Some(steps)
    }
}

impl Interpreter for RedisInterpreter {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        let mut call = GroupCall::decode(input.clone()).ok()?;
        let steps = self.prepare(&mut call)?;
        if let Some(root) = call.staged.take() {
            let string = LargeString { key: steps.first()?.args.get(1)?.clone(), root: *root };
            call.uploaded.push(StandIn { token: Bytes::new(), string });
        }
        if call.mode() == Mode::Combined {
            // A combined call declares no keys to preload. Its rows are usually in memory, and it
            // asks for all missing ones together after its first evaluation.
            let procedure = CombinedProcedure::new(Arc::clone(&self.0), call, steps)?;
            return Some((Box::new(procedure), Vec::new()));
        }
        let watched = call.watched.iter().map(|stamp| &stamp.key);
        let preloaded = if call.loads_on_demand { &[] } else { &steps[..] };
        let keys = declared_keys(preloaded).chain(watched).cloned().collect();
        Some((Box::new(CallProcedure::new(Arc::clone(&self.0), call, steps)), keys))
    }

    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.0.services.try_load(key)
    }

    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.0.services.try_load_summary(key)
    }

    fn load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.0.services.load(key)
    }

    fn limit_bytes(&self) -> usize {
        2 * self.0.command_bytes
    }

    fn flatten(
        &self,
        root: &Row,
        rows: &mut Transaction<'_>,
        limit_bytes: usize,
    ) -> Result<Option<Bytes>, Miss> {
        let Some((kind, extent)) = unit::kind_of(root).zip(root.extent) else { return Ok(None) };
        let entry = unit::entry_of(kind, root.clone());
        let bytes = paged::flat_bytes(&entry) as usize;
        if bytes > 2 * limit_bytes {
            return Ok(None);
        }
        rows.load_pages(extent.id(), (0..extent.count).take(bytes.div_ceil(BYTES_PER_PREFETCH)))?;
        let mut first_miss = None;
        // Bound the bytes that are really read. The size check above trusts the root, and a root
        // that a client has uploaded can understate the value's size.
        let mut room = 16 * limit_bytes;
        let flat = paged::flatten(&entry, &mut |number| {
            let page = match rows.get_page(extent.id(), number) {
                Ok(page) => page?,
                Err(miss) => {
                    first_miss = Some(miss);
                    return None;
                }
            };
            room = room.checked_sub(page.len())?;
            Some(page)
        });
        match first_miss {
            Some(miss) => Err(miss),
            None => Ok(flat.ok().filter(|flat| flat.len() <= limit_bytes)),
        }
    }

    fn needs_journal(&self, row: &Row) -> bool {
        match (unit::kind_of(row), row.extent) {
            // A paged string with memcached flags needs a journal. Putting its pages together keeps
            // only the bytes, which a client could not decode without the flags.
            (Some(Kind::String), Some(extent)) => {
                StringRoot::decode(row.value.clone(), extent.count)
                    .is_none_or(|root| root.metadata.flags != 0)
            }
            (kind, _) => kind == Some(Kind::Stream),
        }
    }

    fn expired(&self, keyspace: &str, notifications: u32, key: &[u8]) -> Vec<Bytes> {
        announce(keyspace, |number| Notifications::from_bits(notifications).expired(number, key))
    }

    fn evicted(&self, keyspace: &str, notifications: u32, key: &[u8]) -> Vec<Bytes> {
        announce(keyspace, |number| Notifications::from_bits(notifications).evicted(number, key))
    }
}

/// The size of the data in a value's pages, according to its root. This is the function for
/// [`ShardConfig::paged_bytes`](kvorum_node::ShardConfig::paged_bytes).
pub fn paged_bytes(root: &Row) -> u64 {
    unit::kind_of(root).map_or(0, |kind| paged::stored_bytes(&unit::entry_of(kind, root.clone())))
}

/// Encodes the keyspace notifications of an event. Returns none unless `keyspace` is one of the
/// numbered Redis databases.
fn announce(keyspace: &str, event: impl Fn(u8) -> Vec<kvorum_redis::Message>) -> Vec<Bytes> {
    let Some(database) = Database::all().find(|database| database.keyspace() == keyspace) else {
        return Vec::new();
    };
    let number = database.number();
    event(number).iter().flat_map(|message| messages::encode(number, message)).collect()
}
