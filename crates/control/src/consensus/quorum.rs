//! Whether a majority of voters is available, and if not, why.

use kvorum_cluster::Cluster;
use kvorum_gossip::State;
use kvorum_paxos::majority;

use crate::compare_names;
use crate::topology::Topology;

/// Why no change can be decided now, and the remedy; `None` if a quorum appears to be available.
pub(crate) fn why_undecidable(topo: Topology<'_>) -> Option<(String, &'static str)> {
    let Some(current) = topo.current().filter(|current| current.layout.is_some()) else {
        let why = "the cluster is not bootstrapped yet, or this node has not learned of it";
        return Some((why.to_owned(), "try again when it is ready"));
    };
    why_undecidable_by(topo, current)
}

/// Like [`why_undecidable`], for the voters of `current`. Also works before the first layout.
pub(crate) fn why_undecidable_by(
    topo: Topology<'_>,
    current: &Cluster,
) -> Option<(String, &'static str)> {
    if current.version.line == 0 {
        let why =
            "the node that bootstrapped this cluster has not been started with this version yet";
        return Some((why.to_owned(), "start it; if it is lost, see `kvctl cluster recover`"));
    }
    let (down, lost_votes) = absent_voters(topo, current);
    let (voters, needed) = (current.voters.len(), majority(current.voters.len()));
    if voters - down.len() - lost_votes.len() >= needed {
        return None;
    }
    let clause = |names: &[String], one: &str, many: &str| match names {
        [] => None,
        [name] => Some(format!("{name} {one}")),
        names => Some(format!("{} {many}", names.join(" and "))),
    };
    let reasons = [
        clause(&down, "is not up", "are not up"),
        clause(&lost_votes, "has lost its data directory", "have lost their data directories"),
    ];
    let mut reasons: Vec<String> = reasons.into_iter().flatten().collect();
    if down.is_empty() {
        // Include members without replicas: they may have had some in a state that was lost.
        let missing = topo.members.iter().filter(|(member, _)| {
            !matches!(member.state(), State::Up | State::Suspect | State::Left)
        });
        let missing: Vec<String> = missing.map(|(_, meta)| meta.name.to_string()).collect();
        let may_know = "is down and may have a newer cluster state";
        reasons.extend(clause(&missing, may_know, "are down and may have a newer cluster state"));
    }
    let why = format!("{needed} of {voters} voters must agree, and {}", reasons.join(", and "));
    Some((
        why,
        "start the missing nodes; if they are permanently lost, see `kvctl cluster recover`",
    ))
}

/// The names of the voters that are not up, and of those that have lost their votes.
fn absent_voters(topo: Topology<'_>, current: &Cluster) -> (Vec<String>, Vec<String>) {
    let (mut down, mut lost_votes) = (Vec::new(), Vec::new());
    for voter in &current.voters {
        let meta = topo.members.meta_of(&voter.node).filter(|meta| meta.is_complete());
        let is_up = match topo.members.get(&voter.node) {
            Some(member) => matches!(member.state(), State::Up | State::Suspect),
            None => topo.members.is_in_grace(topo.now),
        };
        if !is_up {
            down.push(topo.member_name(voter.node));
        } else if meta.is_some_and(|meta| meta.directory != voter.directory) {
            lost_votes.push(topo.member_name(voter.node));
        }
    }
    down.sort_by(|a, b| compare_names(a, b));
    lost_votes.sort_by(|a, b| compare_names(a, b));
    (down, lost_votes)
}
