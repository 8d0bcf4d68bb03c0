//! Cluster states that are adopted without a vote, because no majority of voters can exist.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Cluster, Voter};
use kvorum_gossip::State;
use kvorum_paxos::majority;
use kvorum_record::{NodeId, Secret};

use super::quorum::why_undecidable_by;
use crate::MemberMeta;
use crate::context::Context;
use crate::identity::Identity;
use crate::membership::Member;
use crate::topology::Topology;

/// Time allowed for gossip to spread the newest version to all members.
const GOSSIP_SETTLE_TIME: Duration = Duration::from_secs(2);

/// Watches for a majority of voters that have lost their votes.
#[derive(Debug, Default)]
pub(super) struct LostVotes {
    since: Option<Duration>,
}

impl LostVotes {
    /// Recovers automatically when a majority of voters have lost their votes, because their data
    /// directories were lost or restored from older copies. Once all members are up, the newest
    /// surviving state is known. The node with the lowest id among those that have it recovers.
    pub(super) fn renewed_state(
        &mut self,
        topo: Topology<'_>,
        identity: &Identity,
        cx: &mut Context,
    ) -> Option<Cluster> {
        let Some(current) =
            topo.current().filter(|current| votes_are_lost(topo, identity, current))
        else {
            self.since = None;
            return None;
        };
        let since = *self.since.get_or_insert(topo.now);
        let is_due = topo.now >= since + GOSSIP_SETTLE_TIME + 3 * topo.members.longest_round_trip()
            && !topo.state.is_changing()
            && identity.bar(topo).is_none();
        is_due.then(|| current.renewed(cx.random_u64().max(2), topo.own_voter()))
    }
}

/// The state with which this node continues alone after a majority of voters is lost.
pub(super) fn recovered_state(
    topo: Topology<'_>,
    is_forced: bool,
    secret: Secret,
    cx: &mut Context,
) -> Result<Cluster, String> {
    let Some(current) = topo.current().cloned() else {
        return Err(
            "this node does not belong to a cluster, so there is nothing to recover".to_owned()
        );
    };
    let Some((why, _)) = why_undecidable_by(topo, &current) else {
        return Err("a majority of voters is available; there is nothing to recover".into());
    };
    let knows_more = |(member, meta): &(Member<'_>, &MemberMeta)| {
        member.state().is_live() && meta.version > current.version
    };
    if let Some((_, meta)) = topo.members.iter().find(knows_more) {
        let (name, me) = (&meta.name, &topo.own().name);
        return Err(format!(
            "{name} has a newer cluster state than {me}; run the recovery on {name}"
        ));
    }
    if !is_forced {
        let users = match current.catalog.security().users().count() {
            1 => "",
            _ => ", and so will changes to users: check afterwards that revoked tokens are gone",
        };
        return Err(format!(
            "{why}. Start them if you can. If they are permanently lost, pass --force to make {} \
             the only voter and continue from version {}; keyspace and layout changes known only \
             to the lost voters will be lost{users}",
            topo.own().name,
            current.version
        ));
    }
    Ok(current.recovered(cx.random_u64().max(2), secret, topo.own_voter()))
}

/// Converts a state from a build that predates voters, which the initial member decided alone, into
/// one with voters. Only that member does so, because others may have an older state. Its own state
/// is also old if its directory is a copy, so it first waits to hear from all members, or from a
/// majority after the grace period.
pub(super) fn upgraded_state(topo: Topology<'_>) -> Option<Cluster> {
    let is_mine = |current: &&Arc<Cluster>| {
        current.version.line == 0 && current.voters.iter().any(|voter| voter.node == topo.me)
    };
    let current = topo.current().filter(is_mine).filter(|_| !topo.state.is_changing())?;
    let is_known = |id: NodeId| id == topo.me || topo.members.get(&id).is_some();
    let all = current.members().len();
    let known = current.members().iter().filter(|member| is_known(member.id)).count();
    let is_newest = topo.members.iter().all(|(_, meta)| meta.version <= current.version);
    let is_due =
        is_newest && (known == all || !topo.members.is_in_grace(topo.now) && 2 * known > all);
    is_due.then(|| current.agreed(topo.own_voter()))
}

/// Whether fewer than a majority of voters still have their votes, all members are up, and this
/// node has the lowest id among those with the newest state.
fn votes_are_lost(topo: Topology<'_>, identity: &Identity, current: &Cluster) -> bool {
    let remembers = |voter: &&Voter| {
        topo.members.meta_of(&voter.node).is_some_and(|meta| meta.directory == voter.directory)
    };
    let remembering = current.voters.iter().filter(remembers).count();
    // Before the first layout there is no member list, so wait for the planned number of nodes. A
    // node that returns alone may have missed the layout.
    let are_enough =
        current.layout.is_some() || topo.initial_members().len() >= current.plan.nodes as usize;
    are_enough
        && !identity.incarnation().may_be_behind(topo, current)
        && current.version.line > 0
        && remembering < majority(current.voters.len())
        && current.members().iter().all(|it| topo.members.get(&it.id).is_some())
        && topo.members.iter().all(|(member, meta)| {
            let is_there = member.state() == State::Up && meta.is_complete();
            let knows_less = meta.version < current.version;
            let is_behind_me = meta.version == current.version && *member.id() >= topo.me;
            member.state() == State::Left || is_there && (knows_less || is_behind_me)
        })
}
