//! Paxos acceptors, whose registers share a promise.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Cache, Found, Io};

/// The first bytes of the registers' keys.
pub(super) const ROW: u8 = 0;
pub(super) const ENTRY: u8 = 2;
pub(super) const HEAD: u8 = 3;
pub(super) const PAGE: u8 = 4;

/// A term and a serial number.
pub(super) type Ballot = (usize, usize);

#[derive(Clone, Debug, Default)]
pub(super) struct Replica {
    pub(super) promised: usize,
    pub(super) records: Arc<BTreeMap<Bytes, (Ballot, Option<Bytes>)>>,
}

impl Replica {
    /// Returns false if it has promised a later term.
    pub(super) fn promise(&mut self, term: usize) -> bool {
        self.promised = self.promised.max(term);
        self.promised == term
    }

    pub(super) fn store(&mut self, key: &Bytes, ballot: Ballot, value: Option<&Bytes>) {
        let stored = Arc::make_mut(&mut self.records).entry(key.clone()).or_default();
        if stored.0 < ballot {
            *stored = (ballot, value.cloned());
        }
    }
}

/// A third of the registers are not in memory.
impl Cache for Replica {
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>> {
        (!register.last()?.is_multiple_of(3)).then(|| get([self; 2], register))
    }

    fn get_summary(&self, register: &[u8]) -> Option<Option<Bytes>> {
        let summarize = |row: Bytes| kvorum_journal::Row::summary(&row).map_or(row, Bytes::from);
        Some(Cache::get(self, register)?.map(summarize))
    }
}

/// The newest value of a register.
pub(super) fn get(quorum: [&Replica; 2], key: &[u8]) -> Option<Bytes> {
    quorum[0].records.get(key).max(quorum[1].records.get(key))?.1.clone()
}

/// A read examines at most `page` registers, including tombstones.
pub(super) fn read(quorum: [&Replica; 2], io: &Io, mut page: usize) -> Found {
    let mut found = Found::default();
    let mut keys: Vec<&Bytes> = Vec::new();
    if let Io::Get(wanted) = io {
        keys.extend(wanted);
    } else if let Io::Scan(range) | Io::ScanEntries(range) = io {
        for replica in quorum {
            let later = replica.records.range(range.start.clone()..).map(|(key, _)| key);
            keys.extend(later.take_while(|key| range.contains(key)));
        }
        keys.sort();
        keys.dedup();
        if range.reverse {
            keys.reverse();
        }
        page = range.limit.map_or(page, |limit| page.min(limit as usize));
    }
    found.resume_after = (keys.len() > page).then(|| keys[page - 1].clone());
    keys.truncate(page);
    for key in keys {
        match get(quorum, key) {
            Some(value) => found.records.push((key.clone(), value)),
            None => found.tombstones.push(key.clone()),
        }
    }
    found
}
