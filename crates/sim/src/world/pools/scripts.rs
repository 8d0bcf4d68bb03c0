//! Pools in the situations in which a single rule matters.

use core::time::Duration;

use kvorum_cluster::{KeyspaceChange, Mode, PoolId};

use super::neighbours::{NAMES, creation};
use crate::config::pools::Factors;
use crate::disk::store::CrashKind;
use crate::environment::event::HostIndex;
use crate::faults::{Fault, Trouble};
use crate::strong::clients::Final;
use crate::world::World;

const NEIGHBOUR: &str = NAMES[0];
/// Long enough for the other nodes to mark a dead one as down, and to elect new leaders.
const DETECTION_TIME: Duration = Duration::from_secs(6);

impl World {
    pub(super) fn write_while_centre_is_down(&mut self) {
        self.run_clients();
        self.create_neighbour([0, 3]);
        let drop = KeyspaceChange::Drop { name: NEIGHBOUR.into() };
        self.submit_until(&drop, |process| process.view().catalog.by_name(NEIGHBOUR).is_none());

        let keyspace = self.config.workload_keyspace();
        self.submit_until(&self.alter([3, 0]), |process| {
            let catalog = &process.view().catalog;
            catalog.conversion().is_some() || catalog.pool(keyspace) != PoolId::SHARED
        });
        if !self.await_alters() {
            return;
        }

        let fault = Fault::Crash(self.hosts_in_centre(0));
        let outage = Trouble { id: 0, at: self.env.now, lasts: Duration::ZERO, fault };
        self.clients.start(&mut self.env);
        self.run_to(self.env.now + Duration::from_millis(500));
        self.begin(outage);
        self.run_to(self.env.now + DETECTION_TIME);
        self.end(outage);
        self.run_to(self.env.now + Duration::from_secs(1));
    }

    pub(super) fn truncate_beside_dead_pool(&mut self) {
        let Some(dead) = self.create_neighbour([0, 1]) else { return };
        self.strong.as_mut().expect("the keyspace is strong").clients.start(&mut self.env);
        self.run_to(self.env.now + Duration::from_secs(1));
        self.strong_run().clients.stop();
        self.take_down(dead, CrashKind::Killed);
        self.run_to(self.env.now + DETECTION_TIME);

        let live: Vec<HostIndex> = (0..self.hosts.len()).filter(|host| *host != dead).collect();
        let writes: Vec<_> =
            (0..self.config.keys).map(|key| (live[key % live.len()], Final::Write(key))).collect();
        self.expect_success(writes.clone());
        if !self.truncate_and_wait(live[0]) {
            self.fail_stage("independence", "a truncation waits for another keyspace's replica");
        }
        // A keyspace with ranges rejects these until the truncation has raised its version floor.
        self.expect_success(writes);
        self.release(dead);
    }

    /// Creates a neighbour, and writes to it. Returns one of its replicas.
    fn create_neighbour(&mut self, factors: Factors) -> Option<HostIndex> {
        let create = creation(NEIGHBOUR, Mode::Lww, factors);
        self.submit_until(&create, |process| process.view().catalog.by_name(NEIGHBOUR).is_some());
        for _ in 0..20 {
            self.write_to_neighbour();
            self.run_to(self.env.now + Duration::from_millis(10));
        }
        let view = self.processes().next()?.view();
        let partition = view.partition_in(view.catalog.by_name(NEIGHBOUR)?.id, b"any")?;
        view.replicas(partition).next().map(|replica| self.env.host_of(replica.id))
    }
}
