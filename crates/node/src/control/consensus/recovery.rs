//! What an operator sees of the agreement, and what can be done when most of the voters are lost.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_paxos::majority;

use crate::control::membership::Member;
use crate::control::status::MemberState;
use crate::control::{Control, ControlEffect};
use crate::{Cluster, MemberMeta, NodeId, Now, Secret, Voter};

/// How long it takes until everybody has heard of the newest state.
const HEARD_WITHIN: Duration = Duration::from_secs(2);

/// What the nodes of a cluster have agreed on, and whether they can go on.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterStatus {
    /// The state that this node knows; none before it belongs to a cluster.
    pub cluster: Option<Arc<Cluster>>,
    /// The members, by name.
    pub members: Vec<ClusterMember>,
    /// Why nothing can be decided now; none if it can.
    pub undecidable: Option<String>,
}

/// One member in an [`ClusterStatus`].
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterMember {
    /// Its name.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// How it is.
    pub state: MemberState,
    /// Whether it votes.
    pub is_voter: bool,
    /// The version that it knows; 0 when that was not heard yet.
    pub version: u64,
    /// The newest peer protocol that it speaks; 0 when that was not heard yet.
    pub protocol: u32,
}

impl Control {
    /// What is agreed on, as this node knows it.
    #[must_use]
    pub fn cluster_status(&self) -> ClusterStatus {
        let metas: BTreeMap<NodeId, &MemberMeta> =
            self.members().map(|(member, meta)| (*member.id(), meta)).collect();
        let voters = self.held().map(|held| &held.voters[..]).unwrap_or_default();
        let members = self.status(self.now.elapsed).members.into_iter().map(|member| {
            let meta = metas.get(&member.id);
            ClusterMember {
                is_voter: voters.iter().any(|voter| voter.node == member.id),
                version: meta.map_or(0, |meta| meta.version.number),
                protocol: meta.map_or(0, |meta| meta.protocol),
                name: member.name,
                id: member.id,
                state: member.state,
            }
        });
        ClusterStatus {
            cluster: self.held().cloned(),
            members: members.collect(),
            undecidable: self.why_undecidable().map(|(why, remedy)| format!("{why}; {remedy}")),
        }
    }

    /// Most of the voters are lost: this node goes on from what it knows, and decides alone.
    /// `secret` is used if the cluster's is not known.
    ///
    /// # Errors
    /// If that is not needed, or would cost something and is not forced; for people.
    pub fn recover(
        &mut self,
        now: Now,
        is_forced: bool,
        secret: Secret,
        out: &mut impl Extend<ControlEffect>,
    ) -> Result<(), String> {
        self.now = now;
        let Some(held) = self.held().cloned() else {
            return Err("this node knows of no cluster that could be recovered".to_owned());
        };
        let Some((why, _)) = self.why_undecidable_by(&held) else {
            return Err("the voters of this cluster can decide; there is nothing to recover".into());
        };
        let knows_more = |(member, meta): &(Member<'_>, &MemberMeta)| {
            member.state().is_live() && meta.version > held.version
        };
        if let Some((_, meta)) = self.members().find(knows_more) {
            let (name, me) = (&meta.name, &self.meta.name);
            return Err(format!("{name} knows a newer state than {me}: recover on that node"));
        }
        if !is_forced {
            return Err(format!(
                "{why}. Start them if you can. If they are lost for good, --force has {} go on \
                 alone from version {}: what only the lost voters knew of changes is lost then, of \
                 keyspaces and of who holds what",
                self.meta.name, held.version
            ));
        }
        let survivor = Voter { node: self.me, directory: self.directory };
        let recovered = held.recovered(self.draw().max(2), secret, survivor);
        self.adopt(Arc::new(recovered));
        self.settle(now, out);
        Ok(())
    }

    /// Most of the voters have lost what they voted for: their directories, or they run on older
    /// copies. When all members are there, everything is known that anybody knows, and the cluster
    /// goes on from that by itself. The first of those that know the newest state sees to it.
    pub(in crate::control) fn renew_lost_votes(&mut self, now: Duration) {
        let Some(held) = self.held().cloned().filter(|held| self.votes_are_lost(held)) else {
            return self.upkeep.votes_lost = None;
        };
        let since = *self.upkeep.votes_lost.get_or_insert(now);
        if now >= since + HEARD_WITHIN
            && !self.agreed.is_changing()
            && self.identity_bar().is_none()
        {
            let me = Voter { node: self.me, directory: self.directory };
            let renewed = held.renewed(self.draw().max(2), me);
            self.adopt(Arc::new(renewed));
        }
    }

    /// Whether too few voters remember what they voted for, all members are there, and this node is
    /// the first of those that know most.
    fn votes_are_lost(&self, held: &Cluster) -> bool {
        let remembers = |voter: &&Voter| {
            self.meta_of(&voter.node).is_some_and(|meta| meta.directory == voter.directory)
        };
        let remembering = held.voters.iter().filter(remembers).count();
        // Before data is laid out nobody knows who else there is: so many must be there as are to
        // share it. One that comes back alone may have missed the layout.
        let are_enough = held.layout.is_some() || self.founders().len() >= held.plan.nodes as usize;
        are_enough
            && !self.may_be_behind(held)
            && held.version.line > 0
            && remembering < majority(held.voters.len())
            && held.members().iter().all(|it| self.gossip.member(&it.id).is_some())
            && self.members().all(|(member, meta)| {
                let is_there = member.state() == State::Up && meta.is_whole();
                let knows_less = meta.version < held.version;
                let is_behind_me = meta.version == held.version && *member.id() >= self.me;
                member.state() == State::Left || is_there && (knows_less || is_behind_me)
            })
    }
}
