//! Operator mistakes during growth runs: nodes restarted with the wrong data centre, rack or name,
//! removed nodes started again, and mistyped commands. None may reduce the number of replicas.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::Layout;
use kvorum_control::NodeChange;
use kvorum_record::NodeId;
use kvorum_ring::Replication;

use super::World;
use crate::disk::store::CrashKind;
use crate::environment::event::Event;
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::process::Misconfiguration;
use crate::verdict::Violation;

/// Long enough for a restarted node to catch up and to join.
const SETTLE: Duration = Duration::from_secs(8);

impl World {
    /// Sabotage: the operator passes `--force` with every mistyped command, which skips the safety
    /// check. It affects the growth runs that have mistakes: those whose seed is 2 modulo 4.
    #[must_use]
    pub fn with_forced_mistakes(self) -> Self {
        Self { forces_mistakes: true, ..self }
    }

    /// Restarts one of the non-permanent nodes, usually with a wrong setting. It may have been
    /// removed or decommissioned by now.
    pub(super) fn restart_misconfigured(&mut self) {
        let permanent = usize::from(self.config.max_replicas());
        let random = &mut self.env.disk_random;
        let host = permanent + random.index(self.hosts.len() - permanent);
        let misconfigurations = [
            Misconfiguration::None,
            Misconfiguration::DataCentre,
            Misconfiguration::Rack,
            Misconfiguration::NameOf(random.index(permanent)),
        ];
        self.hosts[host].settings.misconfiguration =
            misconfigurations[random.index(misconfigurations.len())];
        let lasts = random.millis(1, 4000);
        // Avoid the ids of scheduled faults, which start at 0.
        let id = self.env.identities.next() as u32 | 1 << 31;
        let fault = Fault::Crash(HostSet::single(host));
        let trouble = Trouble { id, at: self.env.now, lasts, fault };
        self.begin(trouble);
        self.env.after(lasts, Event::Ends(trouble));
    }

    /// A command with a misspelt data centre or rack, or too low a replication factor.
    pub(super) fn mistyped_change(&mut self) -> NodeChange {
        let random = &mut self.env.disk_random;
        let name: Arc<str> = format!("n{}", random.index(self.hosts.len())).into();
        match random.below(4) {
            0 => NodeChange::Set { name, weight: None, dc: Some("dc8".into()), rack: None },
            1 => NodeChange::Set { name, weight: None, dc: None, rack: Some("rack9".into()) },
            2 => NodeChange::Replicate(self.config.by_centre(self.config.replication.max(2) - 1)),
            _ => {
                let factors = [self.config.centre(0), "dc9".to_owned()];
                let factors =
                    factors.into_iter().zip(self.config.replicas(self.config.replication));
                NodeChange::Replicate(Replication::Centres(factors.collect()))
            }
        }
    }

    /// Restarts the non-permanent nodes with their correct settings.
    pub(super) fn correct_settings(&mut self) {
        // A restored disk must be noticed before the nodes that remember it are restarted.
        self.run_to(self.env.now + SETTLE);
        for host in usize::from(self.config.max_replicas())..self.hosts.len() {
            self.hosts[host].settings.misconfiguration = Misconfiguration::None;
            self.crash(host, CrashKind::Killed);
            self.start_all();
        }
        self.run_to(self.env.now + SETTLE);
    }

    /// Every decided layout keeps the configured replicas, and only an operator's command brings
    /// back a node that was removed as lost.
    pub(super) fn check_mistakes(&mut self) {
        let factors = self.config.replicas(self.config.replication);
        let mut removed: BTreeSet<NodeId> = BTreeSet::new();
        for (_, state) in self.env.agreement.steps() {
            let Some(layout) = &state.layout else { continue };
            let version = state.version.number;
            let is_short = |partition: &_| {
                let dc_of = |node: &u16| &*layout.members()[usize::from(*node)].dc;
                factors.iter().enumerate().any(|(centre, factor)| {
                    let dc = self.config.centre(centre);
                    let replicas = layout.wanted(*partition).iter().filter(|it| dc_of(it) == dc);
                    replicas.count() < usize::from(*factor)
                })
            };
            let short = layout.all_partitions().find(is_short);
            self.violations.extend(short.map(|it| Violation::Thinned { partition: it.0, version }));
            let by_operator =
                state.changes.last().is_some_and(|it| self.commands.contains(&it.ticket));
            for node in removed.extract_if(.., |node| takes_data(layout, *node)) {
                if !by_operator {
                    let what = format!(
                        "removed node {node} rejoined without a command in version {version}"
                    );
                    self.violations.push(Violation::Agreement(what));
                }
            }
            removed.extend(layout.removed());
        }
    }
}

fn takes_data(layout: &Layout, node: NodeId) -> bool {
    layout.members().iter().any(|member| member.id == node && member.weight > 0)
}
