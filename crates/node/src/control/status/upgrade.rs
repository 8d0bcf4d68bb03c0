//! What keeps the cluster from its newest peer protocol.

use super::Inspector;
use crate::control::{Problem, ProblemKind};
use crate::{ClusterVersion, SECURITY_PROTOCOL};

impl Inspector<'_> {
    pub(super) fn upgrade_warnings(&self) -> Vec<String> {
        let members = self.topo.members;
        let mut warnings = Vec::new();
        if let Some(current) = self.topo.current().filter(|_| members.hold().is_held()) {
            warnings.push(format!(
                "upgrades are held at peer protocol {}; `kvctl cluster upgrade finish` ends that",
                current.protocol
            ));
        }
        let announced = || self.topo.remaining().filter(|(_, meta)| meta.protocol > 0);
        let newest = announced().map(|(_, meta)| meta.protocol).max().unwrap_or(0);
        for (member, meta) in announced() {
            let name = &meta.name;
            if meta.protocol < newest {
                warnings.push(format!(
                    "{name} does not support peer protocol {newest} yet; upgrade it so that the \
                     cluster can switch to that protocol"
                ));
            } else if !member.state().is_live() && members.consent_of(*member.id()) < newest {
                warnings.push(format!(
                    "the switch to peer protocol {newest} needs {name}; start it, or remove it"
                ));
            }
        }
        warnings
    }

    /// A cluster that several seeds bootstrap begins with the oldest protocol. A node that is
    /// restarted with a cluster key before the switch would be cut off.
    pub(super) fn unfinished_bootstrap(&self) -> Option<Problem> {
        let current = self.topo.current().filter(|_| !self.topo.members.hold().is_held())?;
        let is_switching = match self.topo.supported_protocol(current) {
            0 => current.version == ClusterVersion::FIRST,
            supported => supported > current.protocol,
        };
        (is_switching && current.protocol < SECURITY_PROTOCOL.min(self.topo.own().protocol)).then(
            || {
                let message = "the nodes are still agreeing on their peer protocol".to_owned();
                Problem::new(ProblemKind::NotReady, None, message)
            },
        )
    }
}
