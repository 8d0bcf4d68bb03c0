//! The clients' transactions. There is a counter in each range, one value with pages that moves
//! between the ranges, and one lease that expires unless it is renewed.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Cursor, Extent, Miss, Range, Row, Transaction};
use prost::Message;

use super::super::Random;

pub(super) const RANGES: u32 = 6;
pub(super) const LEASE: Bytes = Bytes::from_static(b"b~lease");
const LEASE_MS: u64 = 700;
pub(super) const PAGES: u32 = 5;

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
    /// Finds the value with pages, and moves it.
    Move {
        to: u32,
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
        match random.below(22) {
            0..2 => Self::Scan { from: random.pick(&[from, other]), range: other },
            2..4 => Self::Move { to: from },
            4 => Self::Count { from },
            5 => Self::Cut { from },
            6..8 => Self::Renew { from },
            8..10 => Self::Pipeline { ranges: (from..RANGES).chain(0..from.min(other)).collect() },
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

    /// A key of the journal that gets it.
    pub(super) fn first_key(&self) -> Bytes {
        counter(match self {
            Self::Create => 0,
            Self::Mark { ranges } => ranges[0],
            Self::Probe { range } => *range,
            Self::Update { ranges, .. } | Self::Pipeline { ranges } => ranges[0],
            Self::Move { to } => *to,
            Self::Scan { from, .. }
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
            Self::Move { to } => observed.has_broken_value = !move_value(*to, rows)?,
            Self::Count { .. } => {
                // The lease may have expired, and is then never written again.
                let leases = u64::from(rows.get(&LEASE)?.is_some());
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
                observed.has_lease = rows.get(&LEASE)?.is_some();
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

fn page(number: u32) -> Bytes {
    format!("page {number}").into()
}

fn create(unix_ms: u64, rows: &mut Transaction<'_>) {
    for range in 0..RANGES {
        rows.put(counter(range), Row::new(Bytes::new()));
    }
    let mut root = Row::new("root");
    root.extent = Some(Extent::new(1, PAGES));
    for number in 0..PAGES {
        rows.put_page(1, number, page(number));
    }
    rows.put(shelf(1), root);
    put_lease(unix_ms, rows);
}

fn put_lease(unix_ms: u64, rows: &mut Transaction<'_>) {
    let mut lease = Row::new("held");
    lease.expires_at_ms = Some(unix_ms + LEASE_MS);
    rows.put(LEASE, lease);
}

/// Returns whether it has found the value exactly once, and whole.
fn move_value(to: u32, rows: &mut Transaction<'_>) -> Result<bool, Miss> {
    let shelves: Vec<_> = (0..RANGES).map(shelf).collect();
    rows.require(&shelves)?;
    let mut found = Vec::new();
    for key in &shelves {
        found.extend(rows.get(key)?.map(|root| (key, root.extent)));
    }
    let [(from, Some(extent))] = found[..] else { return Ok(false) };
    for number in 0..PAGES {
        if rows.get_page(extent.id(), number)? != Some(page(number)) {
            return Ok(false);
        }
    }
    let mut root = Row::new("root");
    root.extent = Some(extent);
    rows.delete(from);
    rows.put(shelf(to), root);
    Ok(true)
}
