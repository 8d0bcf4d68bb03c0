//! An operator who raises the version floor of the strong keyspace, and the check that no update
//! which starts afterwards is acknowledged with a lower version.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::KeyspaceChange;
use kvorum_control::ClusterChange;
use kvorum_vclock::Timestamp;

use super::KEYSPACE;
use crate::environment::event::{Event, HostIndex};
use crate::world::World;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Each floor is this much higher than the last, which is longer than receipts are kept.
const STEP_MS: u64 = 3_600_000;

/// The requested floors by ticket, each with the time of its request.
#[derive(Default)]
pub(in crate::world) struct Raises(BTreeMap<u64, (u64, Duration)>);

impl World {
    pub(in crate::world) fn schedule_floor_raise(&mut self) {
        let pause = self.strong_run().random.millis(100, 2500);
        self.env.after(pause, Event::RaiseFloor);
    }

    /// Raises the floor through a random node, and schedules the next raise.
    pub(in crate::world) fn submit_floor_raise(&mut self) {
        if self.env.faults_ended {
            return;
        }
        let hosts = self.hosts.len();
        let host = self.strong_run().random.index(hosts);
        if self.env.is_up(host) {
            self.raise_floor(host);
        }
        self.schedule_floor_raise();
    }

    pub(in crate::world) fn raise_floor(&mut self, host: HostIndex) {
        let now = self.env.now;
        let run = self.strong_run();
        let (ticket, lead_ms) = (run.random.next(), STEP_MS * (run.raises.0.len() as u64 + 1));
        let (process, disk) = self.hosts[host].running();
        let version = Timestamp::from_parts(process.now(&self.env).unix_ms + lead_ms, 0).to_bits();
        let change = KeyspaceChange::RaiseVersionFloor { name: KEYSPACE.into(), version };
        let change = ClusterChange::Keyspace(change);
        process.propose(ticket, change, TIMEOUT, disk, &mut self.env);
        self.strong_run().raises.0.insert(ticket, (version, now));
        self.poll_floor_raise(host, ticket);
    }

    /// Reports a raise as complete when the server would.
    pub(in crate::world) fn poll_floor_raise(&mut self, host: HostIndex, ticket: u64) {
        let Some(process) = &self.hosts[host].process else { return };
        let agreed = self.env.agreement.acknowledged(ticket);
        let is_complete =
            agreed.is_some_and(|it| process.published_view().quorums_have_catalog(it));
        let (now, run) = (self.env.now, self.strong_run());
        let (version, submitted) = run.raises.0[&ticket];
        if is_complete {
            run.clients.history.add_version_floor(now, version);
            self.env.coverage.version_floors += 1;
        } else if now < submitted + TIMEOUT {
            self.env.after(Duration::from_millis(1), Event::RaisingFloor { host, ticket });
        }
    }
}
