//! Decodes an RDB stream on a thread of its own, into values that fit their keyspace. A large value
//! leaves in parts, and the thread waits while the loader is behind.

use std::io::Read;
use std::mem;
use std::ops::ControlFlow;

use kvorum_client::Bytes;
use kvorum_dump::{Expiry, Value};
use kvorum_rdb::{Element, Error, Item, Key, Outcome, Reader};
use kvorum_redis::Kind;
use kvorum_redis::collections::rdb::{Chunk, own_kind};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::SkipReason;
use crate::import::builder::Capacity;
use crate::import::store::unix_ms;

const QUEUED_BATCHES: usize = 4;
const BATCH_LENGTH: usize = 256;
const BATCH_BYTES: usize = 256 << 10;
/// The longest key that a cluster accepts.
const MAX_KEY_BYTES: usize = 1024;

/// What the thread has found next.
#[derive(Debug)]
pub(super) enum Found {
    /// Anything but a key.
    Other(Item),
    /// The keys of another database follow. The answer is `None` if they are not wanted.
    Database(u32, oneshot::Sender<Option<Capacity>>),
    /// A key, which the next variants are about.
    Key { name: Bytes, expires_at_ms: Option<u64> },
    /// Its value, or the next part of that, without the expiry.
    Value(Value),
    /// Its earlier parts must be dropped.
    Skipped(SkipReason),
    /// It has no elements, or only fields that have expired.
    Empty,
}

/// Reads to the end, or until the receiver is dropped.
pub(super) fn start(
    input: impl Read + Send + 'static,
    drops_field_ttls: bool,
) -> (mpsc::Receiver<Vec<Found>>, JoinHandle<Result<(), Error>>) {
    let (sender, receiver) = mpsc::channel(QUEUED_BATCHES);
    let thread = spawn_blocking(move || {
        let mut output = Output { sender, batch: Vec::new(), bytes: 0 };
        read_items(Reader::new(input)?, &mut output, drops_field_ttls)?;
        output.flush();
        Ok(())
    });
    (receiver, thread)
}

fn read_items(
    mut reader: Reader<impl Read>,
    output: &mut Output,
    drops_field_ttls: bool,
) -> Result<(), Error> {
    let mut database = None;
    let mut capacity = None;
    while !output.sender.is_closed()
        && let Some(item) = reader.next_item()?
    {
        let (key, kind) = match item {
            Item::Key { key, kind } => (key, Ok(own_kind(kind))),
            Item::Foreign { key, type_name } => (key, Err(SkipReason::UnsupportedType(type_name))),
            other => {
                output.send(Found::Other(other));
                continue;
            }
        };
        if database != Some(key.database) {
            database = Some(key.database);
            capacity = output.ask_for_capacity(key.database);
        }
        let Some(capacity) = capacity else { continue };
        let name = key.name.slice(..key.name.len().min(MAX_KEY_BYTES));
        output.send(Found::Key { name, expires_at_ms: key.expires_at_ms });
        let last = match kind.and_then(|kind| check(&key, kind, capacity)) {
            Ok(kind) => {
                let parts = Parts { output, key: &key.name, kind, capacity, sent: 0 };
                if kind == Kind::String {
                    parts.read_string(&mut reader)?
                } else {
                    parts.read_collection(&mut reader, drops_field_ttls)?
                }
            }
            Err(reason) => Found::Skipped(reason),
        };
        output.send(last);
    }
    Ok(())
}

fn check(key: &Key, kind: Kind, capacity: Capacity) -> Result<Kind, SkipReason> {
    if key.name.is_empty() {
        Err(SkipReason::EmptyKey)
    } else if key.name.len() > MAX_KEY_BYTES {
        Err(SkipReason::KeyTooLong(key.name_bytes as usize))
    } else if kind == Kind::Stream && !capacity.has_journals {
        Err(SkipReason::UnsupportedType(kind.name().to_owned()))
    } else {
        Ok(kind)
    }
}

struct Output {
    sender: mpsc::Sender<Vec<Found>>,
    batch: Vec<Found>,
    bytes: usize,
}

impl Output {
    fn send(&mut self, found: Found) {
        if let Found::Value(value) = &found {
            self.bytes += value.bytes.len();
        }
        self.batch.push(found);
        if self.batch.len() >= BATCH_LENGTH || self.bytes >= BATCH_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        self.bytes = 0;
        // If the loader has ended, the reading ends before the next key or part.
        let _ = self.sender.blocking_send(mem::take(&mut self.batch));
    }

    fn ask_for_capacity(&mut self, database: u32) -> Option<Capacity> {
        let (sender, answer) = oneshot::channel();
        self.send(Found::Database(database, sender));
        self.flush();
        answer.blocking_recv().ok()?
    }
}

/// The value of one key.
struct Parts<'a> {
    output: &'a mut Output,
    key: &'a [u8],
    kind: Kind,
    capacity: Capacity,
    /// The number of parts that were sent.
    sent: u64,
}

impl Parts<'_> {
    /// Sends all parts but the last, and returns that.
    fn read_string(mut self, reader: &mut Reader<impl Read>) -> Result<Found, Error> {
        let limit = self.capacity.whole_bytes(self.kind, self.key);
        let mut size = self.key.len();
        let mut unsent = Vec::new();
        let outcome = reader.read_value(0, |element| {
            let Element::Piece(piece) = element else { unreachable!("a string has pieces") };
            size += piece.len();
            if size > limit {
                return ControlFlow::Break(());
            }
            unsent.extend_from_slice(&piece);
            if unsent.len() > self.capacity.pair_bytes {
                return self.send_part(mem::take(&mut unsent).into());
            }
            ControlFlow::Continue(())
        })?;
        if outcome == Outcome::Complete {
            return Ok(self.last(unsent.into()));
        }
        Ok(Found::Skipped(SkipReason::TooLarge(self.capacity.whole_bytes(self.kind, &[]))))
    }

    /// The same for any other type.
    fn read_collection(
        mut self,
        reader: &mut Reader<impl Read>,
        drops_field_ttls: bool,
    ) -> Result<Found, Error> {
        let Capacity { pair_bytes, has_journals, .. } = self.capacity;
        let room = pair_bytes.saturating_sub(self.key.len());
        let mut reason = SkipReason::TooLarge(pair_bytes);
        let mut chunk = Chunk::new(self.kind);
        let outcome = reader.read_value(room, |element| {
            if let Element::Field { expires_at_ms: Some(at_ms), .. } = element {
                if !drops_field_ttls {
                    reason = SkipReason::FieldTtl;
                    return ControlFlow::Break(());
                }
                if at_ms <= unix_ms() {
                    return ControlFlow::Continue(());
                }
            }
            chunk.push(element);
            if has_journals && chunk.is_full() {
                return self.send_part(encoded(&mut chunk));
            }
            if !has_journals && chunk.min_flat_bytes() > room {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        let rest = encoded(&mut chunk);
        Ok(match outcome {
            Outcome::Complete if rest.is_empty() && self.sent == 0 => Found::Empty,
            Outcome::Complete if has_journals || rest.len() <= room => self.last(rest),
            Outcome::ElementTooLarge(_) if has_journals => {
                Found::Skipped(SkipReason::ElementTooLarge(pair_bytes))
            }
            _ => Found::Skipped(reason),
        })
    }

    fn send_part(&mut self, bytes: Bytes) -> ControlFlow<()> {
        self.sent += 1;
        self.output.send(Found::Value(self.value(bytes).into_part(self.sent, false)));
        if self.output.sender.is_closed() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    fn last(&self, bytes: Bytes) -> Found {
        let value = self.value(bytes);
        Found::Value(if self.sent == 0 { value } else { value.into_part(self.sent + 1, true) })
    }

    fn value(&self, bytes: Bytes) -> Value {
        Value::typed(self.kind.tag(), bytes, Expiry::Unspecified)
    }
}

fn encoded(chunk: &mut Chunk) -> Bytes {
    chunk.take().encode().expect("the reader refuses a score that is not a number")
}
