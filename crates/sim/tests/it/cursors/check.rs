//! A client that remembers what it was promised, and the checkers. A violation panics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf, Bytes};
use kvorum_checkpoint::Marks;
use kvorum_node::*;
use kvorum_quorum::Level;
use kvorum_record::*;
use kvorum_ring::PartitionId;

use super::cluster::{Cluster, GRACE, NODES, SECRET};
use super::disk::Disk;

pub(super) const LWW: KeyspaceId = KeyspaceId(1);
pub(super) const CAUSAL: KeyspaceId = KeyspaceId(2);
pub(super) const STRONG: KeyspaceId = KeyspaceId(3);
pub(super) const VALUE_BYTES: u64 = 8 << 10;

#[derive(Default)]
pub(super) struct Oracle {
    /// The acknowledged values of each key, by the number that they start with.
    values: BTreeMap<StoredKey, BTreeMap<u64, Fate>>,
    /// The keys that a disk has lost unnoticed, which no cursor can know.
    pub(super) dropped: BTreeSet<StoredKey>,
    /// The last cursor found true, by replica, partition and source.
    pub(super) checked: BTreeMap<(usize, PartitionId, NodeId), (u64, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Live,
    MaybeReplaced,
    Replaced,
}

fn numbers(record: Option<&Record>) -> Vec<u64> {
    let versions = record.into_iter().flat_map(Record::versions);
    versions.filter_map(|version| Some(version.value?.get_u64())).collect()
}

pub(super) fn marks(disk: &Disk, partition: PartitionId) -> (Marks, kvorum_register::Marks) {
    let record = disk.newest(&StoredKey::new(HINTS_KEYSPACE, partition, &[3]));
    let Some(entry) = record.and_then(Record::entry) else { return Default::default() };
    let has_version = entry.value[Marks::BYTES] & 2 != 0;
    let mut rest = &entry.value[Marks::BYTES + if has_version { 9 } else { 1 }..];
    let strong = kvorum_register::Marks::decode(&mut rest).unwrap_or_default();
    (Marks::from_bytes(&entry.value).expect("valid marks"), strong)
}

/// Whether a replica has merged a record, apart from the versions below its floor.
fn covers(disk: &Disk, key: &StoredKey, record: &Record) -> bool {
    let own = disk.newest(key);
    if own.is_some_and(|own| own.covers(record)) {
        return true;
    }
    let (marks, strong) = marks(disk, key.partition());
    if let Some(ballot) = record.ballot() {
        return ballot <= strong.floor;
    }
    let merged = merge(own.cloned(), Some(record.clone()));
    merged.iter().flat_map(Record::versions).all(|version| {
        marks.is_settled(version.dot.time.millis())
            || own.is_some_and(|own| own.versions().any(|held| held.dot == version.dot))
    })
}

impl Cluster {
    pub(super) fn ask(&mut self, node: usize, key: &StoredKey, operation: ClientOperation) -> bool {
        let from = ClientRef { session: 0, request: self.draw(u64::MAX) };
        let request = ClientRequest::new(key.keyspace(), Duration::from_secs(2), operation);
        self.input(node, ShardInput::Client { from, request });
        self.expect("a reply", 5, |cluster| cluster.reply.is_some());
        let Some(ClientResponse::Failed(error)) = self.reply.take() else { return true };
        println!("the request for {key:?} failed: {error:?}");
        false
    }

    /// Writes a numbered value or a tombstone, and returns whether that was acknowledged.
    pub(super) fn write(&mut self, node: usize, stored: &StoredKey, number: Option<u64>) -> bool {
        let is_causal = stored.keyspace() == CAUSAL;
        let read = self.nodes[node].disk.newest(stored).filter(|_| is_causal);
        let seen = numbers(read);
        let context =
            read.map_or_else(Bytes::new, |read| context::seal(&SECRET, stored, &read.context()));
        let key = stored.key();
        let level = (stored.keyspace() != STRONG).then_some(Level::One);
        let operation = match number {
            None => {
                ClientOperation::Delete { key, level, consistency: None, attempt: None, context }
            }
            Some(number) => ClientOperation::Put {
                key,
                value: number.to_be_bytes().repeat(VALUE_BYTES as usize / 8).into(),
                ttl_ms: None,
                expires_at_ms: None,
                level,
                consistency: None,
                attempt: None,
                context,
                copy: None,
            },
        };
        let is_acknowledged = self.ask(node, stored, operation);
        let values = self.oracle.values.entry(stored.clone()).or_default();
        for (_, fate) in values.iter_mut().filter(|(old, _)| !is_causal || seen.contains(old)) {
            *fate = if is_acknowledged { Fate::Replaced } else { Fate::MaybeReplaced.max(*fate) };
        }
        values.extend(number.filter(|_| is_acknowledged).map(|number| (number, Fate::Live)));
        is_acknowledged
    }

    pub(super) fn put(&mut self, node: usize, keys: &[StoredKey]) {
        for key in keys {
            let number = self.draw(u64::MAX);
            assert!(self.write(node, key, Some(number)), "cannot put {key:?}");
        }
    }

    /// Puts values that reach no other replica.
    pub(super) fn put_only(&mut self, node: usize, keys: &[StoredKey]) {
        self.drops_requests = true;
        self.put(node, keys);
        self.drops_requests = false;
    }

    pub(super) fn delete(&mut self, node: usize, keys: &[StoredKey]) {
        for key in keys {
            assert!(self.write(node, key, None), "cannot delete {key:?}");
        }
    }

    /// Gives up on the keys with a write that no other replica has durably.
    pub(super) fn excuse_sole_copies(&mut self, me: usize) {
        for (key, record) in self.nodes[me].disk.data(u64::MAX) {
            let has_copy = |peer: usize| {
                let disk = &self.nodes[peer].disk;
                peer != me && disk.get(key, disk.durable).is_some_and(|copy| copy.covers(record))
            };
            if !NODES.into_iter().any(has_copy) {
                self.oracle.values.remove(key);
            }
        }
    }

    /// A complete replica has all that its source had at the cursor, even if that is replaced now.
    pub(super) fn check_cursors(&mut self, me: usize) {
        let Some(shard) = &self.nodes[me].shard else { return };
        for (partition, peer, opening, sequence) in shard.cursors() {
            let cursor = (opening, sequence);
            if self.layout.row(partition).silent.contains(me)
                || self.oracle.checked.insert((me, partition, peer), cursor) == Some(cursor)
            {
                continue;
            }
            let source = &self.nodes[peer.0 as usize];
            let since = source.openings.as_ref().expect("it has run").cap(opening, sequence);
            for (key, record) in
                source.disk.data(since).filter(|(key, _)| key.partition() == partition)
            {
                let is_true =
                    covers(&self.nodes[me].disk, key, record) || self.oracle.dropped.contains(key);
                assert!(is_true, "false cursor of {me} on {}: {key:?} {record:?}", peer.0);
            }
        }
    }

    pub(super) fn agree_on(&self, key: &StoredKey) -> bool {
        let [a, b, c] = self.nodes.each_ref().map(|node| {
            node.disk.newest(key).map(|record| (record.ballot(), Vec::from_iter(record.versions())))
        });
        a == b && b == c
    }

    fn unfinished_work(&self) -> Option<String> {
        if let Some(node) = NODES.into_iter().find(|node| !self.is_complete(*node)) {
            return Some(format!("{node} is still recovering"));
        }
        self.nodes.iter().flat_map(|node| node.disk.data(u64::MAX)).find_map(|(key, record)| {
            let garbage = record.purge_time_ms(GRACE).map(|_| format!("garbage remains: {key:?}"));
            garbage.or_else(|| (!self.agree_on(key)).then(|| format!("replicas differ: {key:?}")))
        })
    }

    /// Ends all faults. The replicas must converge on the right values, and purge their garbage.
    pub(super) fn settle(&mut self) {
        self.delays_recovery = false;
        self.cut(&[]);
        for _ in 0..20 {
            self.wait(6);
            if self.unfinished_work().is_none() {
                break;
            }
        }
        for (key, values) in &self.oracle.values {
            for held in self.nodes.iter().map(|node| numbers(node.disk.newest(key))) {
                for (number, fate) in values {
                    let is_held = held.contains(number);
                    assert!(*fate != Fate::Replaced || !is_held, "deleted value is back: {key:?}");
                    assert!(*fate != Fate::Live || is_held, "acknowledged write is lost: {key:?}");
                }
            }
        }
        assert_eq!(self.unfinished_work(), None);
        self.wait(6); // The cursors follow.
    }

    /// A settled cluster soon neither appends nor scans, and reports no divergence.
    pub(super) fn check_rest(&mut self) {
        let work = |cluster: &Self| {
            cluster.nodes.each_ref().map(|node| (node.disk.appended, node.examined_bytes))
        };
        let rests = (0..5).any(|_| {
            let before = work(self);
            self.wait(35);
            work(self) == before
        });
        assert!(rests, "idle replicas keep working");
        self.nodes.iter().for_each(|node| assert_eq!(node.verification.divergences, []));
    }

    /// Runs `action`, during which all scans together may examine this many values.
    #[track_caller]
    pub(super) fn examining(&mut self, limit: u64, action: impl FnOnce(&mut Self)) {
        self.nodes.iter_mut().for_each(|node| node.examined_bytes = 0);
        action(self);
        let bytes: u64 = self.nodes.iter().map(|node| node.examined_bytes).sum();
        assert!(bytes <= limit * VALUE_BYTES, "examined too much: {bytes} bytes");
    }
}
