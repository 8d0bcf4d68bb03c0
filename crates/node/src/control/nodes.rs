//! Nodes that come and go: what operators ask for, by the nodes' names, and what follows by itself.
//! A node that is new takes its share without being asked, unless it was started to wait for that.
//! One that has handed on all it held, and was stopped, is a member no more.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_ring::Replication;

use super::outcome::{ChangeError, ChangeErrorKind};
use super::upkeep::candidate;
use super::{Control, ControlEffect, MemberMeta, Note, note};
use crate::{
    ChangeId, Cluster, ClusterVersion, Layout, LayoutChange, LayoutError, LayoutMember, NodeId,
};

/// How long a node waits before it takes its share: those that come together are added together.
const TOGETHER: Duration = Duration::from_secs(1);

/// What an operator wants changed about the nodes that hold data.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeChange {
    /// A node takes its share.
    Add {
        /// Its name.
        name: Arc<str>,
        /// Its share relative to the others', if not as it was started.
        weight: Option<u32>,
    },
    /// Nodes hand on what they hold.
    Leave {
        /// Their names.
        names: Vec<Arc<str>>,
        /// Even if too few are left in a data centre for as many replicas as there are.
        is_forced: bool,
    },
    /// A node is lost for good.
    Remove {
        /// Its name.
        name: Arc<str>,
        /// Even if nobody else holds some partitions.
        is_forced: bool,
    },
    /// One node takes all the places of another one.
    Replace {
        /// The name of the one that has them.
        old: Arc<str>,
        /// The name of the one that gets them.
        new: Arc<str>,
    },
    /// A node stands elsewhere, or takes another share.
    Set {
        /// Its name.
        name: Arc<str>,
        /// Its share relative to the others'.
        weight: Option<u32>,
        /// Its data centre.
        dc: Option<Arc<str>>,
        /// Its rack.
        rack: Option<Arc<str>>,
    },
    /// Each data centre keeps so many replicas.
    Replicate(Replication),
}

#[derive(Debug, Default)]
pub(super) struct Joining {
    /// Since when this node has had no share that wants one.
    since: Option<Duration>,
    /// The state of the cluster in which it could get none.
    refused_in: Option<ClusterVersion>,
}

impl From<LayoutError> for ChangeError {
    fn from(error: LayoutError) -> Self {
        let kind = match error {
            LayoutError::NameTaken { .. } => ChangeErrorKind::Exists,
            LayoutError::LastReplica { .. } | LayoutError::Keyspace { .. } => {
                ChangeErrorKind::Refused
            }
            LayoutError::Ring(kvorum_ring::Error::NoHolder) => {
                let message = "no other node takes data: add one first".to_owned();
                return Self { kind: ChangeErrorKind::Refused, message };
            }
            _ => ChangeErrorKind::Invalid,
        };
        Self { kind, message: error.to_string() }
    }
}

impl Control {
    /// What a change comes to, now that the nodes stand as they do.
    ///
    /// # Errors
    /// Why it cannot be made.
    pub(super) fn resolve(
        &self,
        held: &Cluster,
        change: &NodeChange,
    ) -> Result<LayoutChange, ChangeError> {
        Ok(match change {
            NodeChange::Add { name, weight } => {
                let mut member = self.present(held, name)?;
                member.weight = weight.unwrap_or(member.weight.max(1));
                LayoutChange::Add(vec![member])
            }
            NodeChange::Leave { names, .. } => {
                let leavers = names.iter().map(|name| self.leaver(held, name));
                LayoutChange::Leave(leavers.collect::<Result<_, _>>()?)
            }
            NodeChange::Remove { name, is_forced } => {
                let node = placed(held, name)?;
                if self.is_there(node) {
                    let has_failed = self.meta_of(&node).is_some_and(|meta| meta.store_failed);
                    let remedy = match has_failed {
                        true => "its store has failed: stop it, then say this again".to_owned(),
                        false => format!("`kvctl node leave {name}` has it hand on what it holds"),
                    };
                    return Err(refused(format!("{name} is up: {remedy}")));
                }
                LayoutChange::Remove { node, is_forced: *is_forced }
            }
            NodeChange::Replace { old, new } => {
                let node = placed(held, old)?;
                let mut member = self.present(held, new)?;
                if member.id == node {
                    return Err(refused(format!(
                        "{old} cannot take its own place: name a node that is new, or see `kvctl \
                         node leave {old}`"
                    )));
                }
                if held.members().iter().any(|placed| placed.id == member.id && placed.weight > 0) {
                    return Err(refused(format!(
                        "{new} has a share of its own: name a node that was started with --join \
                         manual. To go on without {old}, see `kvctl node leave` and `remove`"
                    )));
                }
                let before = held.members().iter().find(|member| member.id == node);
                member.weight = before.map_or(member.weight, |before| before.weight).max(1);
                LayoutChange::Replace { old: node, is_lost: !self.is_there(node), new: member }
            }
            NodeChange::Set { name, weight, dc, rack } => LayoutChange::Set {
                node: match weight {
                    Some(0) => self.leaver(held, name)?,
                    _ => placed(held, name)?,
                },
                weight: *weight,
                dc: dc.clone(),
                rack: rack.clone(),
            },
            NodeChange::Replicate(replication) => LayoutChange::Replicate(replication.clone()),
        })
    }

    /// The next state, with such a change.
    ///
    /// # Errors
    /// Why it cannot be made, or should not.
    pub(super) fn with_nodes_changed(
        &self,
        held: &Cluster,
        id: ChangeId,
        change: &NodeChange,
    ) -> Result<Cluster, ChangeError> {
        let next = held.rearranged(id, &self.resolve(held, change)?)?;
        let keeps_replicas = matches!(
            change,
            NodeChange::Leave { is_forced: false, .. } | NodeChange::Set { weight: Some(0), .. }
        );
        if keeps_replicas
            && let (Some(now), Some(next)) = (&held.layout, &next.layout)
            && let Some(why) = thinned(now, next)
        {
            return Err(refused(why));
        }
        Ok(next)
    }

    /// The layout that would follow on a change.
    ///
    /// # Errors
    /// Why it cannot be made.
    pub fn plan(&self, change: &NodeChange) -> Result<Arc<Layout>, ChangeError> {
        let held = self.held().filter(|held| held.layout.is_some());
        let held = held.ok_or_else(|| refused("the cluster is not founded yet".to_owned()))?;
        let (node, ticket) = (self.me, 0);
        let next = held.rearranged(ChangeId { node, ticket }, &self.resolve(held, change)?)?;
        next.layout.ok_or_else(|| refused("the cluster is not founded yet".to_owned()))
    }

    /// A node that can hand on what it holds.
    fn leaver(&self, held: &Cluster, name: &str) -> Result<NodeId, ChangeError> {
        let node = placed(held, name)?;
        if self.is_there(node) {
            return Ok(node);
        }
        Err(refused(format!(
            "{name} is down, and cannot hand on what it holds: start it, or see `kvctl node remove \
             --lost`"
        )))
    }

    fn is_there(&self, node: NodeId) -> bool {
        self.gossip.member(&node).is_some_and(|member| member.state().is_live())
    }

    /// A node that is up, as it may get a place.
    fn present(&self, held: &Cluster, name: &str) -> Result<LayoutMember, ChangeError> {
        let mut up = self.members().filter(|(member, meta)| {
            member.state().is_live() && meta.is_whole() && &*meta.name == name
        });
        let Some((member, meta)) = up.next() else {
            let message = format!(
                "no node called {name} is up: start it with --seeds first, and with --join \
                 manual if it is not to take a share by itself"
            );
            return Err(ChangeError { kind: ChangeErrorKind::Missing, message });
        };
        // It may stand elsewhere by now than it was started.
        let placed = held.members().iter().find(|placed| placed.id == *member.id());
        let new = candidate(*member.id(), meta).member;
        Ok(placed.map_or(new.clone(), |placed| LayoutMember {
            weight: new.weight.max(placed.weight),
            ..placed.clone()
        }))
    }

    /// Nodes that are up, hold nothing, and want their share.
    fn comers(&self, held: &Cluster) -> Vec<LayoutMember> {
        let mut names: BTreeSet<Arc<str>> = held
            .members()
            .iter()
            .filter(|member| !is_removed(held, member.id))
            .map(|member| Arc::clone(&member.name))
            .collect();
        let is_new = |id: NodeId| held.members().iter().all(|member| member.id != id);
        let wants = |id: NodeId, meta: &MemberMeta| {
            meta.joins && meta.weight > 0 && meta.is_whole() && is_new(id)
        };
        let comers = self
            .members()
            .filter(|(member, meta)| member.state() == State::Up && wants(*member.id(), meta));
        comers
            .filter(|(_, meta)| names.insert(Arc::clone(&meta.name)))
            .map(|(member, meta)| candidate(*member.id(), meta).member)
            .collect()
    }

    /// Whether this node is to take its share now.
    pub(super) fn wants_a_share(&mut self, now: Duration) -> bool {
        let is_new = self.layout().is_some_and(|layout| layout.index_of(self.me).is_none());
        let is_comer = |held: &Cluster| self.comers(held).iter().any(|comer| comer.id == self.me);
        let can_be = |held: &Cluster| self.joining.refused_in != Some(held.version);
        let wants = is_new
            && self.meta.joins
            && self.held().is_some_and(|held| can_be(held) && is_comer(held));
        if !wants {
            self.joining.since = None;
            return false;
        }
        now >= *self.joining.since.get_or_insert(now) + TOGETHER
    }

    /// The next state, in which nodes that are new take their share.
    pub(super) fn next_by_joining(
        &mut self,
        held: &Cluster,
        out: &mut impl Extend<ControlEffect>,
    ) -> Option<Cluster> {
        if !self.wants_a_share(self.now.elapsed) {
            return None;
        }
        let comers = self.comers(held);
        let id = ChangeId { node: self.me, ticket: self.draw() };
        match held.rearranged(id, &LayoutChange::Add(comers)) {
            Ok(next) => (next.version > held.version).then_some(next),
            Err(error) => {
                // Not before something is different.
                self.joining.refused_in = Some(held.version);
                note(out, Note::BadLayout { error: error.to_string() });
                None
            }
        }
    }

    /// A member that has nothing left to hand on and was stopped.
    pub(super) fn departed(&self, held: &Cluster) -> Option<NodeId> {
        let layout = held.layout.as_ref()?;
        let is_empty = |id: NodeId| layout.share(id) == 0;
        let mut left = held.members().iter().filter(|it| it.weight == 0 && is_empty(it.id));
        let is_gone = |id: NodeId| {
            let state = self.gossip.member(&id).map(|member| member.state());
            match state {
                Some(state) => matches!(state, State::Left | State::Down),
                None => !self.is_in_grace(self.now.elapsed),
            }
        };
        left.find(|member| is_gone(member.id)).map(|member| member.id)
    }
}

fn is_removed(held: &Cluster, node: NodeId) -> bool {
    held.layout.as_ref().is_some_and(|layout| layout.is_removed(node))
}

/// The member of that name.
fn placed(held: &Cluster, name: &str) -> Result<NodeId, ChangeError> {
    let mut members = held.members().iter().filter(|member| !is_removed(held, member.id));
    let member = members.find(|member| &*member.name == name);
    member.map(|member| member.id).ok_or_else(|| {
        let message = format!("no node called {name} holds data; see `kvctl status`");
        ChangeError { kind: ChangeErrorKind::Missing, message }
    })
}

/// What is said if a change leaves fewer replicas in a data centre than there are now. One that
/// goes as a whole is meant to.
fn thinned(now: &Layout, next: &Layout) -> Option<String> {
    let replicas = |layout: &Layout, dc: &str| {
        let there = layout.members().iter().filter(|member| &*member.dc == dc);
        let places: usize = there.map(|member| layout.wanted_share(member.id)).sum();
        places / layout.partitions().count() as usize
    };
    let mut staying = next.members().iter().filter(|it| next.wanted_share(it.id) > 0);
    staying.find_map(|LayoutMember { dc, .. }| {
        let (left, before) = (replicas(next, dc), replicas(now, dc));
        (left < before).then(|| {
            format!(
                "of {before} replicas of each partition in {dc}, {left} would be left; start \
                 another node there first, or see `kvctl node leave --force`"
            )
        })
    })
}

fn refused(message: String) -> ChangeError {
    ChangeError { kind: ChangeErrorKind::Refused, message }
}
