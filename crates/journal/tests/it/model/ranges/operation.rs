//! The clients' transactions. There is a counter in each range, one value with pages that moves
//! between the ranges, and one lease that expires unless it is renewed.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Cursor, Detail, Extent, Guesses, Miss, Range, Row, Transaction};
use prost::Message;

use super::super::Random;

pub(super) const RANGES: u32 = 6;
pub(super) const LEASE: Bytes = Bytes::from_static(b"b~lease");
const LEASE_MS: u64 = 700;
pub(super) const PAGES: u32 = 5;
/// The size of the lease, the root and the pages. One of them fills a small entry.
const VALUE_BYTES: usize = 100;

/// The first key of a range, which holds its counter.
pub(super) fn counter(range: u32) -> Bytes {
    vec![b'a' + range as u8].into()
}

pub(super) fn shelf(range: u32) -> Bytes {
    [&counter(range)[..], b"-shelf"].concat().into()
}

/// The key that the transaction with this id marks a range with.
pub(super) fn mark(range: u32, id: u64) -> Bytes {
    [&counter(range)[..], b"-mark", &id.to_be_bytes()].concat().into()
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Create,
    /// Reads these counters, and increments the last `writes` of them.
    Update {
        ranges: Vec<u32>,
        writes: usize,
        declares_keys: bool,
    },
    /// Increments these counters in order, as far as it can without waiting for a lock.
    Pipeline {
        ranges: Vec<u32>,
    },
    /// Scans a range, from the journal of another.
    Scan {
        from: u32,
        range: u32,
    },
    /// Finds the value with pages, perhaps changes a page, and moves it.
    Move {
        to: u32,
        edit: Option<u32>,
    },
    /// Changes a page of the value, if that is in this range.
    Edit {
        range: u32,
        page: u32,
    },
    /// Lists the keys that the value may have, and reads all counters with guesses.
    List {
        from: u32,
    },
    Count {
        from: u32,
    },
    Cut {
        from: u32,
    },
    Renew {
        from: u32,
    },
    /// Writes a new key into two ranges, or into one.
    Mark {
        ranges: [u32; 2],
    },
    /// Checks that a counter exists.
    Probe {
        range: u32,
    },
}

/// What a transaction has seen and done.
#[derive(Clone, Message)]
pub(super) struct Observed {
    /// The values of counters, by range.
    #[prost(btree_map = "uint32, uint64", tag = "1")]
    pub(super) reads: BTreeMap<u32, u64>,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) increments: Vec<u32>,
    #[prost(btree_map = "uint32, message", tag = "3")]
    pub(super) cut: BTreeMap<u32, Cursor>,
    #[prost(bool, tag = "4")]
    pub(super) has_lease: bool,
    /// These must all be false.
    #[prost(bool, tag = "5")]
    pub(super) has_old_version: bool,
    #[prost(bool, tag = "6")]
    pub(super) has_broken_value: bool,
    #[prost(bool, tag = "7")]
    pub(super) has_wrong_count: bool,
}

/// The value of a counter's row, and the message that announces it.
#[derive(Message)]
pub(super) struct Counted {
    #[prost(uint32, tag = "1")]
    pub(super) range: u32,
    #[prost(uint64, tag = "2")]
    pub(super) value: u64,
    #[prost(uint64, tag = "3")]
    pub(super) writer: u64,
}

impl Operation {
    pub(super) fn random(random: &mut Random) -> Self {
        let mut any = || random.below(RANGES.into()) as u32;
        let (from, other, third) = (any(), any(), any());
        let page = random.below(PAGES.into()) as u32;
        match random.below(28) {
            0..2 => Self::Scan { from: random.pick(&[from, other]), range: other },
            2..4 => Self::Move { to: from, edit: random.pick(&[None, Some(page)]) },
            4 => Self::Count { from },
            5 => Self::Cut { from },
            6..8 => Self::Renew { from },
            8..10 => Self::Pipeline { ranges: (from..RANGES).chain(0..from.min(other)).collect() },
            10 => Self::List { from },
            11..16 => Self::Edit { range: from, page },
            _ => {
                let mut ranges = vec![from];
                for range in [other, third] {
                    if !ranges.contains(&range) && random.percent(70) {
                        ranges.push(range);
                    }
                }
                let writes = random.below(ranges.len() as u64 + 1) as usize;
                Self::Update { ranges, writes, declares_keys: random.percent(60) }
            }
        }
    }

    /// Moves or changes the value with pages.
    pub(super) fn on_large_value(random: &mut Random) -> Self {
        let range = random.below(RANGES.into()) as u32;
        let page = random.below(PAGES.into()) as u32;
        if random.percent(30) {
            Self::Move { to: range, edit: random.pick(&[None, Some(page)]) }
        } else {
            Self::Edit { range, page }
        }
    }

    /// A key of the journal that gets it.
    pub(super) fn first_key(&self) -> Bytes {
        counter(match self {
            Self::Create => 0,
            Self::Mark { ranges } => ranges[0],
            Self::Probe { range } => *range,
            Self::Update { ranges, .. } | Self::Pipeline { ranges } => ranges[0],
            // The coordinator is the source of the value, its target, or neither.
            Self::Move { to, edit } => edit.unwrap_or(*to),
            Self::Edit { range, .. } => *range,
            Self::Scan { from, .. }
            | Self::List { from }
            | Self::Count { from }
            | Self::Cut { from }
            | Self::Renew { from } => *from,
        })
    }

    pub(super) fn may_write(&self) -> bool {
        !matches!(
            self,
            Self::Update { writes: 0, .. }
                | Self::Scan { .. }
                | Self::List { .. }
                | Self::Count { .. }
                | Self::Cut { .. }
                | Self::Probe { .. }
        )
    }

    pub(super) fn evaluate(
        &self,
        id: u64,
        unix_ms: u64,
        rows: &mut Transaction<'_>,
    ) -> Result<Observed, Miss> {
        let mut observed = Observed::default();
        match self {
            Self::Create => create(unix_ms, rows),
            Self::Update { ranges, writes, declares_keys } => {
                if *declares_keys {
                    rows.require(&ranges.iter().copied().map(counter).collect::<Vec<_>>())?;
                }
                for (index, &range) in ranges.iter().enumerate() {
                    let row = rows.get(&counter(range))?.cloned().unwrap_or_default();
                    let value = value_of(&row);
                    observed.reads.insert(range, value);
                    if index + writes >= ranges.len() {
                        observed.increment(id, range, &row, rows);
                    }
                }
            }
            Self::Pipeline { ranges } => {
                let keys: Vec<_> = ranges.iter().copied().map(counter).collect();
                rows.require_writable(&keys[0])?;
                rows.lock_if_free(&keys)?;
                for (&range, key) in ranges.iter().zip(&keys) {
                    if rows.require_writable(key).is_err() {
                        break;
                    }
                    let row = rows.get(key)?.cloned().unwrap_or_default();
                    observed.reads.insert(range, value_of(&row));
                    observed.increment(id, range, &row, rows);
                }
            }
            Self::Scan { range, .. } => {
                let page = rows.scan(&Range::of_prefix(counter(*range)))?;
                let value = page.rows.first().map_or(0, |found| value_of(&found.row));
                observed.reads.insert(*range, value);
            }
            Self::Move { to, edit } => observed.has_broken_value = !move_value(*to, *edit, rows)?,
            Self::Edit { range, page } => {
                if let Some(root) = rows.get(&shelf(*range))?.cloned() {
                    observed.has_broken_value = !is_whole(&root, rows)?;
                    let root = edited(&root, Some(*page), rows);
                    rows.put(shelf(*range), root);
                }
            }
            Self::List { .. } => list(&mut observed, rows)?,
            Self::Count { .. } => {
                // The lease may have expired, and is then never written again.
                rows.require_metadata([&LEASE])?;
                let lease = rows.get_or_guess(&LEASE, Detail::Metadata, &mut Guesses::default())?;
                let leases = u64::from(lease.is_some());
                observed.has_wrong_count = rows.count_keys()? != u64::from(RANGES) + 1 + leases;
            }
            Self::Cut { .. } => observed.cut = rows.cut()?,
            Self::Mark { ranges } => {
                for range in ranges {
                    rows.put(mark(*range, id), Row::new("mark"));
                }
            }
            Self::Probe { range } => {
                observed.has_broken_value = rows.get(&counter(*range))?.is_none();
            }
            Self::Renew { .. } => {
                rows.require_metadata([&LEASE])?;
                let lease = rows.get(&LEASE)?;
                observed.has_lease = lease.is_some();
                observed.has_broken_value = lease.is_some_and(|row| row.value.len() != VALUE_BYTES);
                if observed.has_lease {
                    put_lease(unix_ms, rows);
                }
            }
        }
        Ok(observed)
    }
}

impl Observed {
    fn increment(&mut self, writer: u64, range: u32, old: &Row, rows: &mut Transaction<'_>) {
        self.has_old_version |= rows.version() <= old.version;
        self.increments.push(range);
        let next = Counted { range, value: value_of(old) + 1, writer }.encode_to_vec();
        rows.put(counter(range), Row::new(next.clone()));
        rows.announce(next.into());
    }
}

fn value_of(row: &Row) -> u64 {
    Counted::decode(&row.value[..]).map_or(u64::MAX, |counted| counted.value)
}

/// Reads all counters, and checks that the value with pages is listed once.
fn list(observed: &mut Observed, rows: &mut Transaction<'_>) -> Result<(), Miss> {
    let mut shelves = 0;
    for key in (0..RANGES).map(shelf) {
        // A page of the coordinator's own keys is kept for only one evaluation, so those are read.
        if rows.owns(&key) {
            shelves += usize::from(rows.get(&key)?.is_some());
        } else {
            shelves += rows.list(&Range::of_key(key))?.rows.len();
        }
    }
    observed.has_broken_value = shelves != 1;
    let mut guesses = Guesses::default();
    let read = (0..RANGES).try_for_each(|range| {
        let row = rows.get_or_guess(&counter(range), Detail::Value, &mut guesses)?;
        observed.reads.insert(range, value_of(&row.unwrap_or_default()));
        Ok(())
    });
    guesses.into_miss().map_or(read, Err)
}

/// The first bytes of the root count the changes of each page.
fn page(root: &Row, number: u32) -> Bytes {
    let text = format!("page {number}, change {}", root.value[number as usize]);
    format!("{text:VALUE_BYTES$}").into()
}

fn create(unix_ms: u64, rows: &mut Transaction<'_>) {
    for range in 0..RANGES {
        rows.put(counter(range), Row::new(Bytes::new()));
    }
    let mut root = Row::new(vec![0; VALUE_BYTES]);
    root.extent = Some(Extent::new(1, PAGES));
    for number in 0..PAGES {
        rows.put_page(1, number, page(&root, number));
    }
    rows.put(shelf(1), root);
    put_lease(unix_ms, rows);
}

fn put_lease(unix_ms: u64, rows: &mut Transaction<'_>) {
    let mut lease = Row::new(vec![0; VALUE_BYTES]);
    lease.expires_at_ms = Some(unix_ms + LEASE_MS);
    rows.put(LEASE, lease);
}

fn is_whole(root: &Row, rows: &mut Transaction<'_>) -> Result<bool, Miss> {
    let Some(extent) = root.extent else { return Ok(false) };
    rows.load_pages(extent.id(), 0..PAGES)?;
    for number in 0..PAGES {
        if rows.get_page(extent.id(), number)? != Some(page(root, number)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Writes a new image of the page `edit`, and returns the new root.
fn edited(old: &Row, edit: Option<u32>, rows: &mut Transaction<'_>) -> Row {
    let mut root = Row::new(old.value.clone());
    root.extent = old.extent;
    if let Some((number, extent)) = edit.zip(old.extent) {
        let mut counts = old.value.to_vec();
        counts[number as usize] = counts[number as usize].wrapping_add(1);
        root.value = counts.into();
        rows.put_page(extent.id(), number, page(&root, number));
    }
    root
}

/// Returns whether it has found the value exactly once, and whole.
fn move_value(to: u32, edit: Option<u32>, rows: &mut Transaction<'_>) -> Result<bool, Miss> {
    let shelves: Vec<_> = (0..RANGES).map(shelf).collect();
    rows.require(&shelves)?;
    let mut found = Vec::new();
    for key in &shelves {
        found.extend(rows.get(key)?.map(|root| (key, root.clone())));
    }
    let [(from, root)] = &found[..] else { return Ok(false) };
    if !is_whole(root, rows)? {
        return Ok(false);
    }
    let root = edited(root, edit, rows);
    rows.delete(from);
    rows.put(shelf(to), root);
    Ok(true)
}
