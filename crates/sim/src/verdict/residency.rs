//! Checks that a keyspace's records and hints are stored only in its data centres.
//!
//! The permits follow the decided cluster states, not what a node believes. While a keyspace's
//! replicas change, its old data centres keep their permit. They lose it when the relocation ends.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::{Catalog, Cluster, ClusterVersion, PoolId, Pools};
use kvorum_journal::ENTRY_PREFIX;
use kvorum_record::{HINTS_KEYSPACE, KeyspaceId, Record, StoredKey};
use kvorum_ring::Partitions;

use super::Violation;
use crate::config::SimConfig;
use crate::disk::store::is_hint;
use crate::environment::event::HostIndex;
use crate::environment::network::HostSet;
use crate::gc::marks::value;

/// The most violations that a run reports.
const MAX_VIOLATIONS: usize = 5;
/// The first byte of the registers with a journal's rows.
const ROW: u8 = 0;

pub(crate) struct Residency {
    /// The data centre of each host.
    centres: Vec<String>,
    hash_space: Partitions,
    /// The newest cluster state that the permits include.
    version: ClusterVersion,
    /// The permit of each storage id that has ever been live.
    permits: BTreeMap<KeyspaceId, Permit>,
    /// The hosts that may store each keyspace under its current storage id.
    current_hosts: BTreeMap<KeyspaceId, HostSet>,
    /// The storage id that each keyspace's unfinished relocation has left in the shared pool.
    former_ids: BTreeMap<KeyspaceId, KeyspaceId>,
    /// Whether the journals that ranges have left must have trimmed their logs.
    includes_logs: bool,
    pub(crate) violations: Vec<Violation>,
}

/// Where the data under one storage id may be.
#[derive(Clone, Copy)]
struct Permit {
    keyspace: KeyspaceId,
    hosts: HostSet,
    has_ranges: bool,
}

impl Residency {
    pub(crate) fn new(config: &SimConfig) -> Self {
        Self {
            centres: (0..config.nodes).map(|host| config.centre(host)).collect(),
            hash_space: Partitions::new(config.partitions).expect("the configuration was checked"),
            version: ClusterVersion::default(),
            permits: BTreeMap::new(),
            current_hosts: BTreeMap::new(),
            former_ids: BTreeMap::new(),
            includes_logs: false,
            violations: Vec::new(),
        }
    }

    /// Follows a decision, before any shard knows it.
    pub(crate) fn on_decided(&mut self, state: &Cluster) {
        let Some(layout) = state.layout.as_ref().filter(|_| state.version > self.version) else {
            return;
        };
        self.version = state.version;
        for keyspace in state.catalog.keyspaces() {
            self.follow_keyspace(keyspace.id, &state.catalog, layout.pools());
        }
        if let Some(running) = state.catalog.conversion() {
            let hosts = self.hosts_of(running.pool, layout.pools());
            let permit = Permit { keyspace: running.keyspace, hosts, has_ranges: false };
            self.permits.insert(running.storage_id, permit);
        }
    }

    /// Also forbids the copies for which no relocation waits: those under the storage ids that
    /// truncations and conversions have retired, and in the logs of journals that ranges have left.
    pub(crate) fn include_lingering_copies(&mut self) {
        self.includes_logs = true;
        for permit in self.permits.values_mut() {
            permit.hosts = self.current_hosts[&permit.keyspace];
        }
    }

    /// Whether a record contains data of a keyspace that this host must not store.
    pub(crate) fn forbids(&self, host: HostIndex, key: &StoredKey, record: &Record) -> bool {
        let Some(permit) = storage_id_in(key, record).and_then(|id| self.permits.get(&id)) else {
            return false;
        };
        if permit.hosts.contains(host) {
            return false;
        }
        // The journals that ranges have left stay in the shared pool, to tell where those went.
        // They free their pages later, those of an abandoned upload only after an hour.
        let is_shared = PoolId::of(key.partition(), self.hash_space) == PoolId::SHARED;
        if permit.has_ranges && is_shared {
            return record.is_live(0)
                && match key.key().first() {
                    Some(&ROW) => true,
                    Some(&ENTRY_PREFIX) => self.includes_logs,
                    _ => false,
                };
        }
        true
    }

    /// Reports a record that [is forbidden](Self::forbids). `verb` tells what the host does.
    pub(crate) fn report(&mut self, now: Duration, host: HostIndex, verb: &str, key: &StoredKey) {
        if self.violations.len() < MAX_VIOLATIONS {
            let what = format!(
                "at {:.6} s, n{host} {verb} {key:?}, but {} is not among the keyspace's centres",
                now.as_secs_f64(),
                self.centres[host]
            );
            self.violations.push(Violation::Stage { checker: "residency", what });
        }
    }

    fn follow_keyspace(&mut self, keyspace: KeyspaceId, catalog: &Catalog, pools: &Pools) {
        let storage_id = catalog.storage_id(keyspace).expect("the catalog lists the keyspace");
        let mut hosts = self.hosts_of(catalog.pool(keyspace), pools);
        if let Some(relocation) = catalog.relocation(keyspace) {
            // The storage id of a truncation is new, and continues in the same replicas.
            let before = match self.permits.get(&storage_id) {
                Some(permit) => permit.hosts,
                None => self.current_hosts[&keyspace],
            };
            hosts = hosts.union(before);
            self.former_ids.extend(relocation.former_storage_id.map(|id| (keyspace, id)));
        } else if let Some(former_id) = self.former_ids.remove(&keyspace) {
            self.permits.insert(former_id, Permit { keyspace, hosts, has_ranges: false });
        }
        let has_ranges = catalog.ranges(keyspace).is_some();
        self.permits.insert(storage_id, Permit { keyspace, hosts, has_ranges });
        self.current_hosts.insert(keyspace, hosts);
    }

    fn hosts_of(&self, pool: PoolId, pools: &Pools) -> HostSet {
        let replication = pools.replication(pool);
        let hosts = 0..self.centres.len();
        hosts
            .filter(|host| replication.factor(&self.centres[*host]) > 0)
            .fold(HostSet::EMPTY, HostSet::with)
    }
}

/// The storage id of a record, or of the write that a hint's entry is for.
fn storage_id_in(key: &StoredKey, record: &Record) -> Option<KeyspaceId> {
    /// A hint's order row has a kind and a size before the write's stored key.
    const ORDER_ROW: u8 = 0;
    const ID_IN_ORDER_VALUE: usize = 5;
    /// The key of a hint's content row begins with a kind and a target.
    const ID_IN_CONTENT_KEY: usize = 9;

    if key.keyspace() != HINTS_KEYSPACE {
        return Some(key.keyspace());
    }
    if !is_hint(key) {
        return None;
    }
    let (bytes, offset) = match key.key().first() {
        Some(&ORDER_ROW) => (value(record)?, ID_IN_ORDER_VALUE),
        _ => (key.key(), ID_IN_CONTENT_KEY),
    };
    Some(KeyspaceId(u32::from_be_bytes(*bytes.get(offset..)?.first_chunk()?)))
}
