//! Cluster states that are adopted without a vote, because no majority of voters can exist.

use core::time::Duration;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_paxos::majority;

use super::quorum::why_undecidable_by;
use crate::control::MemberMeta;
use crate::control::context::Context;
use crate::control::identity::Identity;
use crate::control::membership::Member;
use crate::control::topology::Topology;
use crate::{Cluster, NodeId, Secret, Voter};

/// How long it takes until everybody has heard of the newest state.
const HEARD_WITHIN: Duration = Duration::from_secs(2);

/// Watches for a majority of voters that have lost their votes.
#[derive(Debug, Default)]
pub(super) struct LostVotes {
    since: Option<Duration>,
}

impl LostVotes {
    /// Most of the voters have lost what they voted for: their directories, or they run on older
    /// copies. When all members are there, everything is known that anybody knows, and the cluster
    /// goes on from that by itself. The first of those that know the newest state sees to it.
    pub(super) fn renewed_state(
        &mut self,
        topo: Topology<'_>,
        identity: &Identity,
        cx: &mut Context,
    ) -> Option<Cluster> {
        let Some(held) = topo.held().filter(|held| votes_are_lost(topo, identity, held)) else {
            self.since = None;
            return None;
        };
        let since = *self.since.get_or_insert(topo.now);
        let is_due = topo.now >= since + HEARD_WITHIN
            && !topo.state.is_changing()
            && identity.bar(topo).is_none();
        is_due.then(|| held.renewed(cx.draw().max(2), topo.own_voter()))
    }
}

/// The state with which this node continues alone after a majority of voters is lost.
pub(super) fn recovered_state(
    topo: Topology<'_>,
    is_forced: bool,
    secret: Secret,
    cx: &mut Context,
) -> Result<Cluster, String> {
    let Some(held) = topo.held().cloned() else {
        return Err("this node knows of no cluster that could be recovered".to_owned());
    };
    let Some((why, _)) = why_undecidable_by(topo, &held) else {
        return Err("the voters of this cluster can decide; there is nothing to recover".into());
    };
    let knows_more = |(member, meta): &(Member<'_>, &MemberMeta)| {
        member.state().is_live() && meta.version > held.version
    };
    if let Some((_, meta)) = topo.members.iter().find(knows_more) {
        let (name, me) = (&meta.name, &topo.own().name);
        return Err(format!("{name} knows a newer state than {me}: recover on that node"));
    }
    if !is_forced {
        return Err(format!(
            "{why}. Start them if you can. If they are lost for good, --force has {} go on \
             alone from version {}: what only the lost voters knew of changes is lost then, of \
             keyspaces and of who holds what",
            topo.own().name,
            held.version
        ));
    }
    Ok(held.recovered(cx.draw().max(2), secret, topo.own_voter()))
}

/// What a founder decided alone, as earlier versions had it, is voted on from now on. Only the
/// founder begins with that, for others may have an older state; and it has an older one itself
/// if its directory is a copy. So it first hears all members, or after a while most of them.
pub(super) fn upgraded_state(topo: Topology<'_>) -> Option<Cluster> {
    let is_mine = |held: &&Arc<Cluster>| {
        held.version.line == 0 && held.voters.iter().any(|voter| voter.node == topo.me)
    };
    let held = topo.held().filter(is_mine).filter(|_| !topo.state.is_changing())?;
    let heard = |id: NodeId| id == topo.me || topo.members.get(&id).is_some();
    let all = held.members().len();
    let known = held.members().iter().filter(|member| heard(member.id)).count();
    let is_newest = topo.members.iter().all(|(_, meta)| meta.version <= held.version);
    let is_due =
        is_newest && (known == all || !topo.members.is_in_grace(topo.now) && 2 * known > all);
    is_due.then(|| held.agreed(topo.own_voter()))
}

/// Whether too few voters remember what they voted for, all members are there, and this node is
/// the first of those that know most.
fn votes_are_lost(topo: Topology<'_>, identity: &Identity, held: &Cluster) -> bool {
    let remembers = |voter: &&Voter| {
        topo.members.meta_of(&voter.node).is_some_and(|meta| meta.directory == voter.directory)
    };
    let remembering = held.voters.iter().filter(remembers).count();
    // Before data is laid out nobody knows who else there is: so many must be there as are to
    // share it. One that comes back alone may have missed the layout.
    let are_enough = held.layout.is_some() || topo.founders().len() >= held.plan.nodes as usize;
    are_enough
        && !identity.incarnation().may_be_behind(topo, held)
        && held.version.line > 0
        && remembering < majority(held.voters.len())
        && held.members().iter().all(|it| topo.members.get(&it.id).is_some())
        && topo.members.iter().all(|(member, meta)| {
            let is_there = member.state() == State::Up && meta.is_whole();
            let knows_less = meta.version < held.version;
            let is_behind_me = meta.version == held.version && *member.id() >= topo.me;
            member.state() == State::Left || is_there && (knows_less || is_behind_me)
        })
}
