//! Merges the pages that replicas return for one range.

use core::cmp::Ordering;

use bytes::Bytes;
use kvorum_record::{Pruned, Record, StoredKey, merge_two};
use kvorum_ring::{PartitionId, Partitions, Placement};
use kvorum_vclock::Timestamp;

use crate::{Page, Rows, row_weight};

/// The size and content of a client's page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageLimits {
    pub(super) bytes: u32,
    pub(super) rows: u32,
    pub(super) keys_only: bool,
    /// Only the keys whose hash is in this partition.
    pub(super) hashed: Option<(Partitions, PartitionId)>,
}

fn compare(a: &StoredKey, b: &StoredKey, reverse: bool) -> Ordering {
    if reverse { b.cmp(a) } else { a.cmp(b) }
}

/// Whether a page reaches a key, but has none or not all of a record's versions.
pub(super) fn is_missing(page: &Page, reverse: bool, key: &StoredKey, record: &Record) -> bool {
    match page.rows.binary_search_by(|(other, _)| compare(other, key, reverse)) {
        Ok(at) if record.is_causal() => !page.rows[at].1.covers(record),
        Ok(at) => page.rows[at].1.time() == Timestamp::MIN,
        Err(at) => at < page.rows.len() || !page.more,
    }
}

/// Keys beyond the end of the shortest page lack that replica's response, so they are left out.
pub(super) fn merge(
    pages: Vec<Page>,
    reverse: bool,
    mut on_pruned: impl FnMut(&StoredKey, Pruned),
) -> Page {
    let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.rows.last());
    let reach = ends.map(|(key, _)| key).min_by(|a, b| compare(a, b, reverse)).cloned();
    let mut rows: Rows = pages.into_iter().flat_map(|page| page.rows).collect();
    rows.sort_by(|(a, _), (b, _)| compare(a, b, reverse));
    if let Some(reach) = &reach {
        rows.truncate(rows.partition_point(|(key, _)| compare(key, reach, reverse).is_le()));
    }
    rows.dedup_by(|(key, found), (kept_key, kept)| {
        if key == kept_key && found != kept {
            let (merged, pruned) = merge_two(kept, found);
            on_pruned(key, pruned);
            *kept = merged;
        }
        key == kept_key
    });
    Page { rows, more: reach.is_some() }
}

impl PageLimits {
    /// The live rows within the limits, and the key after which to continue.
    pub(super) fn apply(self, page: Page, unix_ms: u64) -> (Vec<(Bytes, Record)>, Option<Bytes>) {
        let reach = page.rows.last().filter(|_| page.more).map(|(key, _)| key.key());
        let is_wanted = |(key, record): &(StoredKey, Record)| {
            record.is_live(unix_ms)
                && self
                    .hashed
                    .is_none_or(|(all, one)| Placement::Key.partition_of(all, &key.key()) == one)
        };
        let mut live = page.rows.into_iter().filter(is_wanted).peekable();
        let mut rows = Vec::new();
        let mut bytes = 0;
        while let Some((key, record)) = live.next() {
            let record = if self.keys_only { record.without_values() } else { record };
            bytes += row_weight(&key, &record);
            rows.push((key.key(), record));
            if (bytes >= self.bytes as usize || rows.len() >= self.rows as usize)
                && live.peek().is_some()
            {
                return (rows, Some(key.key()));
            }
        }
        (rows, reach)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_vclock::Dot;

    use super::*;
    use kvorum_record::{ActorId, KeyspaceId};

    fn row(key: &str, time: u64, value: Option<&str>) -> (StoredKey, Record) {
        let dot = Dot { time: Timestamp::from_bits(time), actor: ActorId(1) };
        (
            StoredKey::new(KeyspaceId(1), PartitionId(0), key.as_bytes()),
            Record::lww(dot, value.map(str::as_bytes), None),
        )
    }

    fn merged(pages: Vec<Page>) -> (Vec<String>, Option<Bytes>) {
        let limits = PageLimits { bytes: u32::MAX, rows: u32::MAX, keys_only: false, hashed: None };
        let (rows, next) = limits.apply(merge(pages, false, |_, _| {}), 0);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (
            rows.iter()
                .map(|(key, record)| {
                    format!(
                        "{}={}",
                        text(key),
                        text(&record.versions().next().unwrap().value.unwrap())
                    )
                })
                .collect(),
            next,
        )
    }

    #[test]
    fn the_newest_version_of_each_key_wins_and_deleted_ones_are_left_out() {
        let (rows, next) = merged(vec![
            Page {
                rows: vec![
                    row("a", 1, Some("old")),
                    row("b", 1, Some("b")),
                    row("c", 1, Some("c")),
                ],
                more: false,
            },
            Page { rows: vec![row("a", 2, Some("new")), row("c", 2, None)], more: false },
        ]);
        assert_eq!(rows, ["a=new", "b=b"]);
        assert_eq!(next, None);
    }

    #[test]
    fn a_merged_page_ends_with_the_shortest_page() {
        // The second replica has a newer `c`, but its page ends before it.
        let (rows, next) = merged(vec![
            Page { rows: vec![row("a", 1, Some("a")), row("c", 1, Some("old"))], more: false },
            Page { rows: vec![row("a", 1, Some("a")), row("b", 2, None)], more: true },
        ]);
        assert_eq!(rows, ["a=a"]);
        assert_eq!(next.as_deref(), Some(&b"b"[..]));
    }
}
