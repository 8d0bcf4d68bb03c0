//! Decodes the entries that a quorum has accepted, and runs their transactions again on one map.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::{Changes, Cursor, Extent, Notice, Page, Range, Row, Watch};
use prost::Message;

use super::pages::{self, Hidden, MAX_PAGES};
use super::replicas::ROW;
use super::{Verdict, check};

/// A version has its leader's term above this many bits.
pub(super) const TERM_SHIFT: u32 = 32;

/// The output of an adoption whose pages are not staged.
pub(super) const REFUSED: &[u8] = b"refused";

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Value {
    pub(super) bytes: Bytes,
    pub(super) expires_at_ms: Option<u64>,
    pub(super) extent: Option<Extent>,
}

impl Value {
    pub(super) fn grown(&self, bytes: &Bytes) -> Self {
        let extent = self.extent.map(|old| Extent::new(old.id(), MAX_PAGES.min(old.count + 2)));
        Self { bytes: bytes.clone(), extent, ..*self }
    }
}

pub(super) type State = BTreeMap<Bytes, Value>;
type Writes = BTreeMap<Bytes, Option<Value>>;

pub(super) fn value_of(row: &Row) -> Value {
    Value { bytes: row.value.clone(), expires_at_ms: row.expires_at_ms, extent: row.extent }
}

pub(super) fn apply(state: &mut State, key: &Bytes, row: Option<&Row>) {
    state.remove(key);
    state.extend(row.map(|row| (key.clone(), value_of(row))));
}

#[derive(Clone, Debug)]
pub(super) enum Op {
    Get(Bytes),
    /// Returns the old value.
    Put(Bytes, Option<Value>),
    /// Returns the value. Without one, it changes nothing, like a pop from an empty queue.
    Move(Bytes, Bytes),
    /// Replaces the bytes and the pages of a value, within its extent.
    Grow(Bytes, Bytes),
    /// Adds a page to those before it.
    Stage(Extent, Bytes),
    /// A put of a value whose pages were staged.
    Adopt(Bytes, Value),
    Page(Range),
    Watch(Watch),
}

impl Op {
    pub(super) fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Get(key)
            | Self::Put(key, _)
            | Self::Move(key, _)
            | Self::Grow(key, _)
            | Self::Adopt(key, _) => Some(key),
            _ => None,
        }
    }

    /// The output and the writes. Staged pages may be freed at any time, which `observed` tells.
    fn run(&self, state: &State, observed: &Bytes) -> (Bytes, Writes) {
        let Some(key) = self.key() else { return Default::default() };
        let old = state.get(key).cloned();
        let writes = match self {
            Self::Put(_, new) if new.is_some() || old.is_some() => {
                [(key.clone(), new.clone())].into()
            }
            Self::Move(_, to) if old.is_some() => {
                [(key.clone(), None), (to.clone(), old.clone())].into()
            }
            Self::Grow(_, bytes) => {
                old.iter().map(|old| (key.clone(), Some(old.grown(bytes)))).collect()
            }
            Self::Adopt(..) if observed == REFUSED => return (observed.clone(), Writes::new()),
            Self::Adopt(_, new) => [(key.clone(), Some(new.clone()))].into(),
            _ => Writes::new(),
        };
        (old.unwrap_or_default().bytes, writes)
    }
}

#[derive(PartialEq, Message)]
struct Entry {
    #[prost(uint64, tag = "1")]
    position: u64,
    #[prost(uint64, tag = "2")]
    part: u64,
    #[prost(bool, tag = "3")]
    has_more: bool,
    #[prost(bytes = "bytes", tag = "4")]
    bytes: Bytes,
}

#[derive(Message)]
struct Commit {
    #[prost(message, repeated, tag = "1")]
    changes: Vec<Change>,
    #[prost(message, repeated, tag = "2")]
    receipts: Vec<Receipt>,
}

#[derive(Message)]
struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, optional, tag = "2")]
    row: Option<Row>,
    #[prost(fixed64, tag = "3")]
    version: u64,
    #[prost(bool, tag = "5")]
    is_expiry: bool,
    #[prost(message, optional, tag = "7")]
    splice: Option<Splice>,
}

#[derive(Message)]
struct Splice {
    #[prost(uint32, tag = "2")]
    prefix_bytes: u32,
    #[prost(uint32, tag = "3")]
    suffix_bytes: u32,
}

#[derive(Message)]
struct Head {
    #[prost(message, required, tag = "1")]
    flushed: Mark,
    #[prost(message, required, tag = "3")]
    trimmed: Mark,
}

#[derive(Message)]
struct Mark {
    #[prost(uint64, tag = "1")]
    position: u64,
}

impl Change {
    fn version(&self) -> u64 {
        self.row.as_ref().map_or(self.version, |row| row.version)
    }
}

#[derive(Message)]
struct Receipt {
    #[prost(fixed64, tag = "2")]
    id: u64,
    #[prost(fixed64, tag = "3")]
    version: u64,
    #[prost(bytes = "bytes", tag = "4")]
    output: Bytes,
}

/// A change, with the cursor and the state after it.
struct Step {
    change: Change,
    cursor: Cursor,
    state: State,
}

#[derive(Default)]
pub(super) struct Oracle {
    entries: Vec<Entry>,
    steps: Vec<Step>,
    pub(super) hidden: Hidden,
    /// The position of the last change of each page.
    page_positions: BTreeMap<Bytes, u64>,
    /// The flushed positions of all proposed heads, and their highest trimmed one.
    flushes: BTreeSet<u64>,
    trimmed: u64,
    /// By id: each operation, and the number of steps when it began.
    calls: Vec<(Op, usize)>,
    outputs: BTreeMap<usize, Bytes>,
    /// The calls that may no longer change anything.
    ended: BTreeSet<usize>,
    /// For each commit with notices: their bytes, and whether they are of an expiry.
    announcements: Vec<Vec<(Bytes, bool)>>,
    delivered: BTreeSet<u64>,
    /// The latest term that has answered a call.
    pub(super) answered_term: usize,
}

impl Oracle {
    /// Returns the call's id.
    pub(super) fn begin(&mut self, op: Op) -> usize {
        self.calls.push((op, self.steps.len()));
        self.calls.len() - 1
    }

    fn steps_before(&self, cursor: Cursor) -> usize {
        self.steps.partition_point(|step| step.cursor <= cursor)
    }

    fn state_after(&self, steps: usize) -> &State {
        static EMPTY: State = State::new();
        self.steps[..steps].last().map_or(&EMPTY, |step| &step.state)
    }

    pub(super) fn state_at(&self, cursor: Cursor) -> &State {
        self.state_after(self.steps_before(cursor))
    }

    pub(super) fn state(&self) -> &State {
        self.state_after(self.steps.len())
    }

    pub(super) fn proposed_head(&mut self, head: Bytes) {
        let head = Head::decode(head).expect("a journal has encoded it");
        self.flushes.insert(head.flushed.position);
        self.trimmed = self.trimmed.max(head.trimmed.position);
    }

    /// A transaction must know of all earlier deletes that no flush has covered.
    pub(super) fn check_deletions(&self, cursor: Cursor, known: &[u64]) -> Verdict {
        let earlier = self.steps[..self.steps_before(cursor)].iter().rev();
        let mut unflushed =
            earlier.take_while(|step| Some(&step.cursor.position) > self.flushes.last());
        check(
            unflushed.all(|step| step.change.row.is_some() || known.contains(&step.change.version)),
            "a forgotten delete",
        )
    }

    pub(super) fn expired(&self, watch: &Watch) -> Verdict {
        // Pages may need the entries since an earlier flush.
        let is_trimmed = watch.from.is_some_and(|from| from.position <= self.trimmed);
        check(is_trimmed || watch.pages.is_some(), "a cursor expires early")
    }

    /// Takes an entry that a quorum has accepted. No clock is past `latest_ms`.
    pub(super) fn chosen(&mut self, entry: Bytes, latest_ms: u64) -> Verdict {
        let entry = Entry::decode(entry).or(Err("a corrupt entry"))?;
        let Entry { position, part, has_more, .. } = entry;
        if let Some(earlier) = self.entries.get(position as usize - 1) {
            return check(*earlier == entry, "two entries at one position");
        }
        self.entries.push(entry);
        check(position == self.entries.len() as u64, "a gap in the entries")?;
        if has_more {
            return Ok(());
        }
        let first = position - part;
        let parts = self.entries[first as usize - 1..].iter().map(|entry| &entry.bytes[..]);
        let commit = Commit::decode(Bytes::from(parts.collect::<Vec<_>>().concat()));
        self.commit(first, commit.or(Err("a corrupt commit"))?, latest_ms)
    }

    fn commit(&mut self, position: u64, commit: Commit, latest_ms: u64) -> Verdict {
        let mut notices = BTreeMap::new();
        for (mut change, offset) in commit.changes.into_iter().zip(1..) {
            if change.key.first() != Some(&ROW) {
                let old = self.hidden.remove(&change.key).unwrap_or_default().value;
                let previous =
                    self.page_positions.insert(change.key.clone(), position).unwrap_or(0);
                if let Some(splice) = &change.splice
                    && let Some(page) = &mut change.row
                {
                    // A successor may replay from any head that has been proposed.
                    check(
                        self.flushes.range(previous..position).next().is_none(),
                        "a splice across a flush",
                    )?;
                    let suffix = old
                        .len()
                        .checked_sub(splice.suffix_bytes as usize)
                        .ok_or("a splice of nothing")?;
                    let prefix =
                        old.get(..splice.prefix_bytes as usize).ok_or("a splice of nothing")?;
                    page.value = [prefix, &page.value, &old[suffix..]].concat().into();
                }
                self.hidden.extend(change.row.map(|row| (change.key, row)));
                continue;
            }
            change.key = change.key.slice(1..);
            let mut state = self.state().clone();
            apply(&mut state, &change.key, change.row.as_ref());
            let version = change.version();
            if !change.is_expiry {
                let has_receipt = commit.receipts.iter().any(|receipt| receipt.version == version);
                check(has_receipt, "a change without a transaction")?;
            } else if change.row.is_some() {
                check(state == *self.state(), "a move in the expiry index changes a row")?;
                continue;
            } else {
                let expiry = self.state().get(&change.key).and_then(|value| value.expires_at_ms);
                check(expiry.is_some_and(|at_ms| at_ms <= latest_ms), "an early expiry")?;
                notices.insert(version, (change.key.clone(), true));
            }
            let term = (version >> TERM_SHIFT) as usize;
            check(term >= self.answered_term, "a write appears after a later leader missed it")?;
            let previous = self.steps.last().map_or(0, |step| step.change.version());
            check(previous <= version, "versions fall")?;
            self.steps.push(Step { change, cursor: Cursor::new(position, offset), state });
        }
        for Receipt { id, version, output } in commit.receipts {
            let id = id as usize;
            let before = self.steps.partition_point(|step| step.change.version() < version);
            let writes: Writes = self.steps[before..]
                .iter()
                .take_while(|step| step.change.version() == version)
                .map(|step| (step.change.key.clone(), step.change.row.as_ref().map(value_of)))
                .collect();
            check(writes.is_empty() || !self.ended.contains(&id), "applied after its reply")?;
            check(self.outputs.insert(id, output.clone()).is_none(), "applied twice")?;
            let expected = self.calls[id].0.run(self.state_after(before), &output);
            if let Op::Move(_, to) = &self.calls[id].0
                && !writes.is_empty()
            {
                notices.insert(version, (to.clone(), false));
            }
            check(expected == (output, writes), "not serializable")?;
        }
        if !notices.is_empty() {
            self.announcements.push(notices.into_values().collect());
        }
        pages::check_contents(self.state(), &self.hidden)?;
        pages::check_owners(self.state(), &self.hidden)
    }

    pub(super) fn announced(&mut self, number: u64, notices: Vec<Notice>) -> Verdict {
        self.delivered.insert(number);
        let found: Vec<_> =
            notices.into_iter().map(|notice| (notice.bytes, notice.is_expiry)).collect();
        let expected = self.announcements.get(number as usize - 1);
        check(expected == Some(&found), "an announcement differs from its commit")
    }

    pub(super) fn check_all_announced(&self) -> Verdict {
        check(self.delivered.len() == self.announcements.len(), "a lost announcement")
    }

    pub(super) fn repeated(&self, id: usize, output: &Bytes) -> Verdict {
        check(self.outputs.get(&id) == Some(output), "a reply differs from its commit")
    }

    /// A call must have seen exactly the state at its cursor, or a waiter could miss its wake-up.
    pub(super) fn done(&mut self, id: usize, output: &Bytes, page: &Page) -> Verdict {
        self.ended.insert(id);
        check(self.steps_before(page.cursor) >= self.calls[id].1, "a stale read")?;
        let op = &self.calls[id].0;
        let state = self.state_at(page.cursor);
        if let Op::Page(range) = op
            && !range.of_pages
        {
            let mut rows: Vec<_> = state.clone().into_iter().collect();
            let is_covered = |key: &Bytes| {
                page.resume_after
                    .iter()
                    .all(|last| if range.reverse { key >= last } else { key <= last })
            };
            rows.retain(|(key, _)| range.contains(key) && is_covered(key));
            if range.reverse {
                rows.reverse();
            }
            let found = page.rows.iter().map(|found| (found.key.clone(), value_of(&found.row)));
            return check(found.eq(rows), "a page differs from the state at its cursor");
        }
        match op.run(state, output) {
            (expected, _) if expected != output => {
                Err("a reply differs from the state at its cursor")
            }
            (_, writes) if writes.is_empty() && !self.outputs.contains_key(&id) => Ok(()),
            _ => self.repeated(id, output),
        }
    }

    pub(super) fn watched(&self, id: usize, watch: &Watch, changes: &Changes) -> Verdict {
        let end = self.steps_before(changes.next);
        let Some(from) = watch.from else {
            return check(end >= self.calls[id].1, "a stale cursor");
        };
        check(from <= changes.next, "a feed goes back")?;
        if let [last, next, ..] = &self.steps[end.saturating_sub(1)..] {
            let is_whole = end == 0 || last.change.version() < next.change.version();
            check(is_whole, "a feed splits a transaction")?;
        }
        let expected = self.steps[self.steps_before(from)..end]
            .iter()
            .filter(|step| watch.keys.contains(&step.change.key))
            .map(|Step { change, cursor, .. }| {
                (*cursor, &change.key, &change.row, change.version())
            });
        let mut pages =
            changes.events.iter().filter(|event| event.is_page).flat_map(|event| &event.row);
        check(pages.all(|page| page.value.len() >= 2 * pages::EDGE_BYTES), "a part of a page")?;
        let events = changes.events.iter().filter(|event| !event.is_page || watch.pages.is_none());
        let found = events.map(|event| (event.cursor, &event.key, &event.row, event.version));
        check(found.eq(expected), "a feed differs from the history")
    }
}
