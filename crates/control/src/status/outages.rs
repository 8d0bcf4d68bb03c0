//! Finds the data centres and racks whose members are all down.

use std::collections::BTreeMap;

use kvorum_gossip::State;
use kvorum_record::NodeId;

use crate::{MemberState, MemberStatus, Problem, ProblemKind};

/// A data centre or a rack that has failed as a whole.
pub(super) struct Outage {
    kind: ProblemKind,
    /// Such as `data centre rome`.
    pub(super) place: String,
    pub(super) members: Vec<NodeId>,
    state: State,
}

impl Outage {
    /// `None` if one of the members may be up.
    fn of(kind: ProblemKind, place: String, members: &[&MemberStatus]) -> Option<Self> {
        let mut state = State::Down;
        for member in members {
            match member.state {
                MemberState::Detected(State::Down | State::Left) => {}
                // This node may be the one that is cut off.
                MemberState::Detected(State::Unreachable) => state = State::Unreachable,
                _ => return None,
            }
        }
        Some(Self { kind, place, members: members.iter().map(|member| member.id).collect(), state })
    }

    pub(super) fn problem(&self) -> Problem {
        let count = self.members.len();
        let nodes = if count == 1 { "node" } else { "nodes" };
        let message = format!("{} ({count} {nodes}) is {}", self.place, self.state);
        Problem::new(self.kind, None, message)
    }
}

/// The outages among the members that hold data. The racks of a failed centre are not listed.
pub(super) fn outages(members: &[MemberStatus]) -> Vec<Outage> {
    let mut centres: BTreeMap<&str, BTreeMap<&str, Vec<&MemberStatus>>> = BTreeMap::new();
    for member in members {
        if member.partitions > 0 && member.state != MemberState::Removed {
            centres.entry(&member.dc).or_default().entry(&member.rack).or_default().push(member);
        }
    }
    let mut outages = Vec::new();
    for (dc, racks) in &centres {
        let all: Vec<&MemberStatus> = racks.values().flatten().copied().collect();
        if let Some(outage) = Outage::of(ProblemKind::CentreDown, format!("data centre {dc}"), &all)
        {
            outages.push(outage);
            continue;
        }
        // The failure of a rack's only node says nothing about the rack.
        for (rack, members) in racks.iter().filter(|(_, members)| members.len() > 1) {
            let place = match centres.len() {
                1 => format!("rack {rack}"),
                _ => format!("rack {rack} of {dc}"),
            };
            outages.extend(Outage::of(ProblemKind::RackDown, place, members));
        }
    }
    outages
}
