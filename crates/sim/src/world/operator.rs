//! The consensus scenario: operators change keyspaces through random nodes, sometimes two
//! concurrently, while nodes lose their cluster state.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{ClusterVersion, KeyspaceChange, KeyspaceOptions, Settings};
use kvorum_control::{ClusterChange, ControlInput};
use kvorum_record::DirectoryId;
use kvorum_ring::Placement;

use super::{Host, World};
use crate::config::scenario::Scenario;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::verdict::Violation;

/// The timeout of an operator's command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// The time allowed for all nodes to learn the latest version.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(30);

impl World {
    /// Submits one or two random keyspace changes, and schedules the next.
    pub(super) fn submit_keyspace_changes(&mut self) {
        let up: Vec<HostIndex> =
            (0..self.hosts.len()).filter(|host| self.env.is_up(*host)).collect();
        let asked = if self.env.disk_random.permille(500) { 2 } else { 1 };
        for _ in 0..asked.min(up.len()) {
            let host = up[self.env.disk_random.index(up.len())];
            let (ticket, change) = (self.env.identities.next(), self.change());
            let input =
                ControlInput::propose(ticket, ClusterChange::Keyspace(change), COMMAND_TIMEOUT);
            let (process, disk) = self.hosts[host].running();
            process.control_turn(input, disk, &mut self.env);
        }
        if !self.env.faults_ended {
            let pause = self.env.disk_random.millis(1, 60);
            self.env.after(pause, Event::Operator);
        }
    }

    /// Sometimes crashes the first node to learn a decision, together with a possible voter for it,
    /// which may also lose its directory. The remaining nodes must not decide a different value.
    pub(super) fn crash_first_learner(&mut self, host: HostIndex) {
        let is_quiet = self.env.faults_ended || self.config.faults.crash == 0;
        let is_spared = is_quiet || !self.env.disk_random.permille(400);
        if self.config.scenario != Some(Scenario::Agreement) || is_spared {
            return;
        }
        let other = self.env.disk_random.index(self.hosts.len());
        let times = [self.env.disk_random.millis(500, 3000), self.env.disk_random.millis(1, 50)];
        let loses = other != host && self.all_vote_but(other);
        for (host, lasts) in [host, other].into_iter().zip(times) {
            let fault = Fault::Crash(HostSet::single(host));
            let trouble = Trouble { id: u32::MAX, at: self.env.now, lasts, fault };
            self.begin(trouble);
            self.env.after(lasts, Event::Ends(trouble));
        }
        if loses {
            self.lose_directory(other);
        }
    }

    /// Whether all other hosts are voters and still have their votes.
    fn all_vote_but(&self, host: HostIndex) -> bool {
        let Some(newest) = self.env.agreement.newest() else { return false };
        let mut others = self.hosts.iter().enumerate().filter(|(other, _)| *other != host);
        let votes = |(other, it): (HostIndex, &Host)| {
            newest.has_voter(self.env.id(other), it.disk.directory)
        };
        newest.voters.len() == self.hosts.len() && others.all(votes)
    }

    fn lose_directory(&mut self, host: HostIndex) {
        let name = DirectoryId(self.env.identities.next());
        self.env.stats.lost_disks += 1;
        self.hosts[host].disk.lose_directory(name);
    }

    fn change(&mut self) -> KeyspaceChange {
        let name: Arc<str> = format!("k{}", self.env.disk_random.below(5)).into();
        let ttl_ms = Some(1 + self.env.disk_random.below(9));
        match self.env.disk_random.below(4) {
            0 => KeyspaceChange::Drop { name },
            1 => {
                let options =
                    KeyspaceOptions { ttl_ms: Some(ttl_ms), ..KeyspaceOptions::default() };
                KeyspaceChange::Alter { name, options }
            }
            _ => {
                let settings = Settings { ttl_ms, ..Settings::default() };
                KeyspaceChange::create_with(
                    &name,
                    self.config.mode,
                    Placement::Key,
                    settings.into(),
                )
            }
        }
    }

    /// Checks that all nodes end with the same cluster state, and that no acknowledged change was
    /// lost.
    pub(super) fn check_agreement(&mut self) {
        // Rebalancing proposes changes of its own, and one may be in progress.
        let grows = self.config.grows();
        let timeout = if grows { AGREEMENT_TIMEOUT } else { Duration::ZERO };
        let know_the_same = self.run_until(timeout, |world| world.versions().len() == 1);
        let mut wrong = self.env.agreement.wrong();
        if !know_the_same {
            wrong.push(format!(
                "nodes have different versions of the cluster state: {:?}",
                self.versions()
            ));
        }
        self.env.stats.changes += self.env.agreement.made();
        self.violations.extend(wrong.into_iter().map(Violation::Agreement));
    }

    /// The versions of the cluster state that nodes have saved.
    fn versions(&self) -> BTreeSet<ClusterVersion> {
        let known = |host: &Host| {
            let state = host.disk.state.cluster.as_ref();
            state.map_or_else(ClusterVersion::default, |cluster| cluster.version)
        };
        self.hosts.iter().map(known).collect()
    }
}
