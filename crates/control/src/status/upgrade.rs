//! What keeps the cluster from its newest peer protocol.

use kvorum_cluster::{OLDEST_PROTOCOL, SAFE_DEFAULTS_PROTOCOL};

use super::{Inspector, compare_names};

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
        warnings.extend(self.changing_defaults());
        warnings
    }

    /// The keyspaces whose defaults the switch changes, and the commands that keep them.
    fn changing_defaults(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let Some(current) = self.topo.current() else { return warnings };
        if self.topo.own().protocol < SAFE_DEFAULTS_PROTOCOL {
            return warnings;
        }
        for keyspace in current.keyspaces_that_must_name_levels() {
            let mut local = format!("kvctl keyspace alter {}", keyspace.name);
            for (flag, level) in [("-r", keyspace.settings.read), ("-w", keyspace.settings.write)] {
                if level.is_none() {
                    local.push_str(&format!(" {flag} local_quorum"));
                }
            }
            warnings.push(format!(
                "the switch to peer protocol {SAFE_DEFAULTS_PROTOCOL} waits until keyspace `{}` \
                 names its levels: run `{local}` to keep serving without the other data centres, \
                 or name `quorum` instead, so that reads see every acknowledged write",
                keyspace.name
            ));
        }
        let names: Vec<String> = current
            .keyspaces_that_stop_using_fallbacks()
            .map(|keyspace| format!("`{}`", keyspace.name))
            .collect();
        if !names.is_empty() {
            warnings.push(format!(
                "from peer protocol {SAFE_DEFAULTS_PROTOCOL} on, these keyspaces count no fallback \
                 nodes: {}. For one that should, run `kvctl keyspace alter NAME --sloppy` once all \
                 nodes are upgraded",
                names.join(", ")
            ));
        }
        warnings
    }

    /// Why no data is served under an outdated state, and the remedies.
    pub(super) fn unfinished_upgrade(&self) -> Option<String> {
        let current = self.topo.current().filter(|current| current.is_outdated())?;
        let members = self.topo.members;
        let unheard = self.topo.unheard_members(current).map(|member| &*member.name);
        let down = self.topo.staying().filter(|(member, _)| !member.state().is_live());
        let mut absent: Vec<&str> = unheard.chain(down.map(|(_, meta)| &*meta.name)).collect();
        absent.sort_by(|a, b| compare_names(a, b));
        let mut obstacles = Vec::new();
        if !absent.is_empty() {
            obstacles.push(format!(
                "start {} with this version, or run `kvctl node remove --lost` for one that is \
                 lost",
                absent.join(" and ")
            ));
        }
        if members.hold().is_held() {
            obstacles.push("end the hold with `kvctl cluster upgrade finish`".to_owned());
        }
        if obstacles.is_empty() {
            obstacles.push("they are agreeing on that now".to_owned());
        }
        Some(format!(
            "the data is from a release before 0.3.0, and is served once all members have switched \
             to peer protocol {OLDEST_PROTOCOL}: {}",
            obstacles.join("; and ")
        ))
    }
}
