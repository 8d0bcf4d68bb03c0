//! An interpreter that probes a journal's messages and pages directly. Its procedure that announces
//! a message numbers that by an undeclared row, and is mostly busy between the read and the write.

use core::panic::AssertUnwindSafe;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::{Buf, Bytes};
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_lsm::{Db, TryGet};
use kvorum_node::strong::{Interpreter, Invocation, Procedure, ProcedureInput};
use kvorum_node::{Attempt, ClientOperation};
use kvorum_record::{Record, StoredKey};

use super::Habits;
use super::cache::Visit;
use super::messages::Post;
use super::pages::{self, Edit};
use super::pairs::Meeting;
use super::recency::Access;

/// Holds the last message. It is in the bank's group, but outside its range.
const KEY: &[u8] = b"post{bank}";
/// With ranges, the key whose journal announces the messages. Most often it does not own [`KEY`].
const ANNOUNCER_KEY: &[u8] = b"announcer{bank}";

/// The interpreter of one process.
#[derive(Debug)]
pub(crate) struct Probe {
    is_busy: Arc<AtomicBool>,
    engine: AssertUnwindSafe<Weak<Db>>,
    loads: AtomicU64,
}

#[derive(Debug)]
struct Publish {
    id: u64,
    is_busy: Arc<AtomicBool>,
    busy_runs: u64,
    /// Its message, and the turn in which that was numbered.
    prepared: Option<(Post, u64)>,
}

pub(super) fn publish(id: u64, habits: Habits) -> ClientOperation {
    let is_at_home = !habits.uses_ranges || habits.shares_announcements && id.is_multiple_of(2);
    let key = if is_at_home { KEY } else { ANNOUNCER_KEY };
    invoke_at(key, id, id.to_be_bytes().to_vec())
}

pub(super) fn invoke(id: u64, input: Vec<u8>) -> ClientOperation {
    invoke_at(KEY, id, input)
}

fn invoke_at(key: &'static [u8], id: u64, input: Vec<u8>) -> ClientOperation {
    let mut invocation = Invocation::default();
    invocation.input = input.into();
    invocation.needs_space = true;
    ClientOperation::procedure(key.into(), invocation, Some(attempt(id)))
}

pub(super) fn attempt(id: u64) -> Attempt {
    Attempt { id, retried_after_ms: None, first_asked: None }
}

impl Probe {
    pub(crate) fn new(engine: Weak<Db>) -> Self {
        Self { is_busy: Arc::default(), engine: AssertUnwindSafe(engine), loads: AtomicU64::new(0) }
    }

    /// Asks for the shard to be resumed after a while.
    pub(super) fn set_busy(&self) {
        self.is_busy.store(true, Ordering::Relaxed);
    }

    /// Whether a procedure was busy since the last call.
    pub(crate) fn take_busy(&self) -> bool {
        self.is_busy.swap(false, Ordering::Relaxed)
    }
}

impl Interpreter for Probe {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        if let Some(access) = Access::decode(input) {
            return Some((Box::new(access), Vec::new()));
        }
        if let Some(edit) = Edit::decode(input) {
            return Some((Box::new(edit), Vec::new()));
        }
        if let Some(visit) = Visit::decode(input) {
            return Some((Box::new(visit), Vec::new()));
        }
        if let Some(meeting) = Meeting::decode(input) {
            return Some((meeting.start(Arc::clone(&self.is_busy)), Vec::new()));
        }
        let id = input.clone().get_u64();
        let publish =
            Publish { id, is_busy: Arc::clone(&self.is_busy), busy_runs: id % 4, prepared: None };
        Some((Box::new(publish), Vec::new()))
    }

    fn limit_bytes(&self) -> usize {
        2048
    }

    fn expired(&self, _: &str, _: u32, _: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    fn flatten(
        &self,
        root: &Row,
        rows: &mut Transaction<'_>,
        _: usize,
    ) -> Result<Option<Bytes>, Miss> {
        pages::flatten(root, rows)
    }

    fn needs_journal(&self, row: &Row) -> bool {
        row.tag == pages::STREAM
    }

    /// Misses more often than the engine does with so little data.
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        match self.engine.upgrade()?.try_get(key.as_bytes()).ok()? {
            _ if self.loads.fetch_add(1, Ordering::Relaxed).is_multiple_of(3) => None,
            TryGet::Found(value) => Record::parse(Bytes::copy_from_slice(&value)).ok().map(Some),
            TryGet::Absent => Some(None),
            TryGet::WouldRead => None,
        }
    }
}

impl Procedure for Publish {
    fn run(&mut self, rows: &mut Transaction<'_>, _: ProcedureInput) -> Result<Bytes, Miss> {
        let post = match self.prepared {
            Some((post, turn)) if turn == rows.turn() => post,
            _ => Post::after(rows.get(KEY)?.map(|row| Post::decode(&row.value)), self.id),
        };
        self.prepared = Some((post, rows.turn()));
        rows.announce(post.encode());
        if self.busy_runs > 0 {
            self.busy_runs -= 1;
            self.is_busy.store(true, Ordering::Relaxed);
            return Err(Miss::BUSY);
        }
        rows.put(KEY, Row::new(post.encode()));
        Ok(post.encode())
    }
}
