//! The other keyspaces with their own replication. They leave records, hints, promises and floors
//! in the pools that the clients' keyspace may get later. No history checks their values.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Consistency, KeyspaceChange, KeyspaceOptions, Mode};
use kvorum_node::{ClientOperation, ClientRef, ClientRequest};
use kvorum_ring::Placement;

use crate::config::pools::{Factors, PoolConfig, replication_of};
use crate::process::pools::NEIGHBOUR;
use crate::world::{Host, World};

pub(super) const NAMES: [&str; 2] = ["first-neighbour", "second-neighbour"];
const KEYS: u64 = 16;
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn creation(name: &str, mode: Mode, factors: Factors) -> KeyspaceChange {
    KeyspaceChange::Create {
        name: name.into(),
        mode,
        placement: Placement::Key,
        ranges: None,
        options: KeyspaceOptions::default(),
        replication: Some(replication_of(factors)),
    }
}

impl World {
    /// Creates a random neighbour, or alters or drops it if it exists.
    pub(super) fn change_neighbour(&mut self, pools: PoolConfig) {
        let random = &mut self.pools.random;
        let name = NAMES[random.index(NAMES.len())];
        let factors = pools.draw_factors(random);
        let newest = self.env.agreement.newest();
        let change = if newest.is_none_or(|state| state.catalog.by_name(name).is_none()) {
            creation(name, [Mode::Lww, Mode::Strong][random.index(2)], factors)
        } else if random.permille(300) {
            let replication = replication_of(factors);
            KeyspaceChange::Replicate { name: name.into(), replication, may_reject_writes: false }
        } else {
            KeyspaceChange::Drop { name: name.into() }
        };
        self.submit_anywhere(change);
    }

    /// Puts or deletes a key of a random neighbour, through a random node that knows it.
    pub(super) fn write_to_neighbour(&mut self) {
        let random = &mut self.pools.random;
        let name = NAMES[random.index(NAMES.len())];
        let host = random.index(self.hosts.len());
        let Host { disk, process: Some(process), .. } = &mut self.hosts[host] else { return };
        let Some(keyspace) = process.view().catalog.by_name(name) else { return };
        let key = Bytes::from(format!("other-{}", random.below(KEYS)));
        let consistency = (keyspace.mode == Mode::Lww).then_some(Consistency::Sloppy);
        let context = Bytes::new();
        let operation = if random.permille(300) {
            ClientOperation::Delete { key, level: None, context, consistency, attempt: None }
        } else {
            ClientOperation::Put {
                key,
                value: Bytes::from_static(b"other"),
                ttl_ms: None,
                expires_at_ms: None,
                level: None,
                context,
                consistency,
                attempt: None,
                copy: None,
            }
        };
        let request = ClientRequest::new(keyspace.id, TIMEOUT, operation);
        let from = ClientRef { session: NEIGHBOUR, request: random.next() };
        process.request(from, request, disk, &mut self.env);
    }
}
