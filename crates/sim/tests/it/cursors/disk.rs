//! A store with sequence numbers. It keeps replaced entries, for the checkers and for faults.

use std::collections::BTreeMap;

use kvorum_node::{ScanPage, ScanSince, row_weight};
use kvorum_record::{HINTS_KEYSPACE, Record, StoredKey};

use super::Bug;

#[derive(Clone, Default)]
pub(super) struct Disk {
    entries: BTreeMap<StoredKey, Vec<Entry>>,
    pub(super) appended: u64,
    pub(super) durable: u64,
    /// The entries up to here share a table, which a scan skips or examines as a whole.
    pub(super) compacted: u64,
    /// The sequence number that the shard has read last.
    pub(super) reported: u64,
}

#[derive(Clone)]
struct Entry {
    sequence: u64,
    record: Option<Record>,
    changes_only_ballot: bool,
}

impl Disk {
    pub(super) fn append(&mut self, key: StoredKey, record: Option<Record>) {
        let both = self.newest(&key).zip(record.as_ref());
        let changes_only_ballot =
            both.is_some_and(|(old, new)| new.is_strong() && old.dot() == new.dot());
        self.appended += 1;
        let entry = Entry { sequence: self.appended, record, changes_only_ballot };
        self.entries.entry(key).or_default().push(entry);
    }

    /// Keeps the entries up to `sequence`, as a crash does.
    pub(super) fn truncate(&mut self, sequence: u64) {
        for entries in self.entries.values_mut() {
            entries.retain(|entry| entry.sequence <= sequence);
        }
        self.appended = sequence;
        self.durable = sequence;
    }

    /// Loses a key's newest entry, so that the previous one reappears.
    pub(super) fn lose(&mut self, key: &StoredKey) {
        self.entries.get_mut(key).and_then(Vec::pop);
    }

    pub(super) fn get(&self, key: &StoredKey, sequence: u64) -> Option<&Record> {
        as_of(self.entries.get(key)?, sequence)?.record.as_ref()
    }

    pub(super) fn newest(&self, key: &StoredKey) -> Option<&Record> {
        self.get(key, u64::MAX)
    }

    /// The records of clients, as they were at `sequence`.
    pub(super) fn data(&self, sequence: u64) -> impl Iterator<Item = (&StoredKey, &Record)> {
        let keys = self.entries.iter().skip_while(|(key, _)| key.keyspace() == HINTS_KEYSPACE);
        keys.filter_map(move |(key, all)| Some((key, as_of(all, sequence)?.record.as_ref()?)))
    }

    pub(super) fn scan(&self, scan: &ScanSince, bug: Option<Bug>) -> ScanPage {
        let mut page = ScanPage::default();
        let mut last: Option<&StoredKey> = None;
        let keys = self.entries.iter().filter(|(key, _)| scan.range.contains(key.as_bytes()));
        for (key, all) in keys {
            let Some(entry) = as_of(all, self.durable) else { continue };
            let is_examined = entry.sequence.max(self.compacted) > scan.since;
            let Some(record) = entry.record.as_ref().filter(|_| is_examined) else { continue };
            if page.examined_bytes >= scan.limit_bytes.into() {
                page.resume_after = last.cloned();
                break;
            }
            last = Some(key);
            page.examined_bytes += row_weight(key, record) as u64;
            let is_hidden = match bug {
                Some(Bug::StopAtTarget) => entry.sequence > self.reported,
                Some(Bug::CompactionZeroes) => entry.sequence <= self.compacted,
                Some(Bug::SkipBallotOnly) => entry.changes_only_ballot,
                _ => false,
            };
            if scan.since == 0 || entry.sequence > scan.since && !is_hidden {
                page.rows.push((key.clone(), record.clone()));
            }
        }
        page
    }
}

fn as_of(entries: &[Entry], sequence: u64) -> Option<&Entry> {
    entries.iter().rfind(|entry| entry.sequence <= sequence)
}
