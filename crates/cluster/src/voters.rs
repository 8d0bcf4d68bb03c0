//! Voter selection: few voters, for fast decisions, spread over data centres and racks.

use std::collections::BTreeMap;

use kvorum_record::{DirectoryId, NodeId};

use crate::LayoutMember;

/// A node that votes on the next version, with the data directory that stores its votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Voter {
    /// The node.
    pub node: NodeId,
    /// The data directory. A node that returns with a different one has lost its votes.
    pub directory: DirectoryId,
}

/// A node that is eligible to vote or to hold replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The node and its location.
    pub member: LayoutMember,
    /// The node's data directory.
    pub directory: DirectoryId,
}

impl Candidate {
    pub(super) fn voter(&self) -> Voter {
        Voter { node: self.member.id, directory: self.directory }
    }
}

/// The number of voters for a cluster of this size. Two voters would both have to agree, so a
/// second voter only adds a point of failure. Five voters survive the loss of one of three or more
/// data centres only if none has more than two; where the nodes do not allow that, three are safer.
fn wanted(members: usize, present: &[Candidate]) -> usize {
    let centres = per_centre(present.iter());
    let spread: usize = centres.values().map(|nodes| 2.min(*nodes)).sum();
    match members {
        0..=2 => 1,
        3..=4 => 3,
        _ if centres.len() >= 3 && spread < 5 => 3,
        _ => 5,
    }
}

fn per_centre<'a>(nodes: impl Iterator<Item = &'a Candidate>) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    nodes.for_each(|node| *counts.entry(&*node.member.dc).or_default() += 1);
    counts
}

/// Whether losing one of three or more data centres would leave no majority of these voters.
fn is_concentrated(voters: &[Voter], present: &[Candidate]) -> bool {
    let voting = per_centre(present.iter().filter(|node| voters.contains(&node.voter())));
    per_centre(present.iter()).len() >= 3 && voting.values().any(|count| 2 * count >= voters.len())
}

/// The next voter set. An absent voter is dropped if there are too many, and otherwise replaced,
/// one at a time, if a candidate is available. Voters that are concentrated in one data centre are
/// chosen again from scratch.
pub(super) fn chosen(voters: &[Voter], present: &[Candidate], members: usize) -> Vec<Voter> {
    let is_present = |voter: &Voter| present.iter().any(|candidate| candidate.voter() == *voter);
    let wanted = wanted(members, present);
    let mut chosen = voters.to_vec();
    while chosen.len() > wanted
        && let Some(absent) = chosen.iter().position(|voter| !is_present(voter))
    {
        chosen.remove(absent);
    }
    // An even number of voters tolerates no more failures than one voter fewer.
    if chosen.len() > wanted && chosen.len().is_multiple_of(2) {
        let voting = |it: &&Candidate| chosen.contains(&it.voter());
        let voting: Vec<Candidate> = present.iter().filter(voting).cloned().collect();
        let mut fewer = Vec::new();
        while fewer.len() + 1 < chosen.len()
            && let Some(next) = least_represented(&fewer, &voting)
        {
            fewer.push(next);
        }
        chosen = fewer;
    }
    let voters = chosen.clone();
    if let Some(absent) = voters.iter().position(|voter| !is_present(voter)) {
        let others: Vec<Voter> =
            voters.iter().filter(|voter| **voter != voters[absent]).copied().collect();
        // A voter that has lost its data directory is re-elected in preference to other nodes.
        let again = present.iter().find(|it| it.member.id == voters[absent].node);
        if let Some(next) =
            again.map(Candidate::voter).or_else(|| least_represented(&others, present))
        {
            chosen[absent] = next;
        }
    }
    if wanted > 1 && chosen.iter().all(is_present) && is_concentrated(&chosen, present) {
        chosen.clear();
    }
    while chosen.len() < wanted {
        let Some(next) = least_represented(&chosen, present) else { break };
        chosen.push(next);
    }
    chosen.sort_unstable();
    chosen
}

/// The candidate whose data centre and rack have the fewest voters.
fn least_represented(voters: &[Voter], present: &[Candidate]) -> Option<Voter> {
    let (mut centres, mut racks) = (BTreeMap::new(), BTreeMap::new());
    let location = |candidate: &Candidate| {
        let LayoutMember { dc, rack, .. } = &candidate.member;
        (dc.clone(), (dc.clone(), rack.clone()))
    };
    let has_vote = |it: &&Candidate| voters.iter().any(|voter| voter.node == it.member.id);
    for (dc, rack) in present.iter().filter(has_vote).map(location) {
        *centres.entry(dc).or_insert(0) += 1;
        *racks.entry(rack).or_insert(0) += 1;
    }
    let voters_nearby = |candidate: &&Candidate| {
        let (dc, rack) = location(candidate);
        let count = (centres.get(&dc).copied(), racks.get(&rack).copied());
        (count, candidate.member.id)
    };
    present.iter().filter(|it| !has_vote(it)).min_by_key(voters_nearby).map(Candidate::voter)
}
