//! Operators change keyspaces through whichever node runs, two at a time now and then, and nodes
//! lose all that they know of the cluster.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_node::{Alteration, CatalogChange, ClusterVersion, ControlInput, DirectoryId, Settings};

use super::{Host, World};
use crate::config::scenario::Scenario;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::verdict::Violation;

/// How long an operator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long it may take until all nodes know the last version.
const AGREED_WITHIN: Duration = Duration::from_secs(30);

impl World {
    /// Somebody changes a keyspace, and somebody else will a little later.
    pub(super) fn operate(&mut self) {
        let up: Vec<HostIndex> =
            (0..self.hosts.len()).filter(|host| self.env.is_up(*host)).collect();
        let asked = if self.env.disk_random.permille(500) { 2 } else { 1 };
        for _ in 0..asked.min(up.len()) {
            let host = up[self.env.disk_random.index(up.len())];
            let (ticket, change) = (self.env.identities.next(), self.change());
            let input = ControlInput::ChangeCatalog { ticket, change, timeout: PATIENCE };
            let (process, disk) = self.hosts[host].running();
            process.control_turn(input, disk, &mut self.env);
        }
        if !self.env.is_calm {
            let pause = self.env.disk_random.millis(1, 60);
            self.env.after(pause, Event::Operator);
        }
    }

    /// Now and then, who is the first to know of a decision dies at once, with one of those who may
    /// have voted for it, and who may lose its directory by that. Then the others must not decide
    /// otherwise.
    pub(super) fn silence(&mut self, host: HostIndex) {
        let is_quiet = self.env.is_calm || self.config.faults.crash == 0;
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

    /// Whether all others have votes, and remember them.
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

    fn change(&mut self) -> CatalogChange {
        let name: Arc<str> = format!("k{}", self.env.disk_random.below(5)).into();
        let ttl_ms = Some(1 + self.env.disk_random.below(9));
        match self.env.disk_random.below(4) {
            0 => CatalogChange::Drop { name },
            1 => {
                let alteration = Alteration { ttl_ms: Some(ttl_ms), ..Alteration::default() };
                CatalogChange::Alter { name, alteration }
            }
            _ => {
                let settings = Settings { ttl_ms, ..Settings::default() };
                CatalogChange::Create { name, mode: self.config.mode, settings }
            }
        }
    }

    /// All nodes know the same in the end, and what they were told was right.
    pub(super) fn judge_agreement(&mut self) {
        // While partitions move, nodes also agree on what nobody has asked for, and may be at it.
        let grows = self.config.grows();
        let patience = if grows { AGREED_WITHIN } else { Duration::ZERO };
        let know_the_same = self.run_until(patience, |world| world.versions().len() == 1);
        let mut wrong = self.env.agreement.wrong();
        if !know_the_same {
            wrong.push(format!("nodes know different versions: {:?}", self.versions()));
        }
        self.env.stats.changes += self.env.agreement.made();
        self.violations.extend(wrong.into_iter().map(Violation::Agreement));
    }

    /// The versions of the cluster's state that nodes know.
    fn versions(&self) -> BTreeSet<ClusterVersion> {
        let known = |host: &Host| {
            let state = host.disk.state.cluster.as_ref();
            state.map_or_else(ClusterVersion::default, |cluster| cluster.version)
        };
        self.hosts.iter().map(known).collect()
    }
}
