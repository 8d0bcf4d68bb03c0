//! Queries the cluster's members for their hints of one key. Any member may have one, as the
//! coordinator of a write that a replica missed or as a fallback.
//!
//! This is a separate operation from the replica query, so that a rejection or send failure
//! identifies which of the two failed. Each member gets one request, up to [`MAX_QUERIED`] in
//! total.

use core::iter;
use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_gossip::State;
use kvorum_record::{NodeId, StoredKey};

use crate::shard::context::{Context, NoResponse};
use crate::shard::coordinator::preference::Preference;
use crate::shard::coordinator::{ChildResult, Coordinator, Env};
use crate::shard::operation::InFlight;
use crate::{Body, KeptHint, Op};

/// Maximum number of members queried. In larger clusters, those least likely to have a hint are
/// skipped.
const MAX_QUERIED: usize = 64;

/// The hint query. It passes its result to the `Why` operation.
#[derive(Debug)]
pub(crate) struct WhyHints {
    op: Op,
    why: Op,
    key: StoredKey,
    until: Duration,
    hints: HintsOfKey,
}

/// The members' hints for one key.
#[derive(Debug, Default)]
pub(crate) struct HintsOfKey {
    /// Ordered by how likely each is to have a hint.
    members: Vec<(NodeId, HintReply)>,
    /// Number of members skipped because of the limit.
    unasked: usize,
}

/// The state of the query to one member.
#[derive(Debug)]
enum HintReply {
    /// The response is outstanding.
    Awaited,
    Received(Vec<KeptHint>),
    /// The request failed, or the member is down and was not queried.
    Unresponsive,
}

impl HintsOfKey {
    pub(super) fn unasked(&self) -> usize {
        self.unasked
    }

    /// The hints for `target`, each with the node that stores it.
    pub(super) fn kept_for(&self, target: NodeId) -> Vec<(NodeId, KeptHint)> {
        let responses = self.members.iter().filter_map(|(holder, reply)| match reply {
            HintReply::Received(hints) => Some((*holder, hints)),
            HintReply::Awaited | HintReply::Unresponsive => None,
        });
        let each =
            responses.flat_map(|(holder, hints)| hints.iter().map(move |hint| (holder, hint)));
        let for_target = each.filter(|(_, hint)| hint.target == target);
        for_target.map(|(holder, hint)| (holder, hint.clone())).collect()
    }

    /// The members that did not respond.
    pub(super) fn unresponsive(&self) -> Vec<NodeId> {
        let silent =
            self.members.iter().filter(|(_, reply)| !matches!(reply, HintReply::Received(_)));
        silent.map(|(id, _)| *id).collect()
    }
}

impl WhyHints {
    /// Queries every live member, including this node, and all replicas even if they are down.
    pub(super) fn new(
        cx: &Context,
        why: Op,
        preference: &Preference,
        key: StoredKey,
        until: Duration,
    ) -> Self {
        let (mut hints, mut asked) = (HintsOfKey::default(), 0);
        for node in likely_hint_nodes(cx, preference) {
            let is_me = node == cx.me().node;
            if !is_me && !cx.view().is_up(node) && preference.position_of(node).is_none() {
                hints.members.push((node, HintReply::Unresponsive));
            } else if is_me || asked < MAX_QUERIED {
                hints.members.push((node, HintReply::Awaited));
                asked += usize::from(!is_me);
            } else {
                hints.unasked += 1;
            }
        }
        Self { op: Op::UNNAMED, why, key, until, hints }
    }

    /// Records a member's response, ignoring duplicates.
    fn on_reply(&mut self, env: &mut Env<'_>, node: NodeId, received: HintReply) {
        let mut members = self.hints.members.iter_mut();
        let awaited =
            members.find(|(id, reply)| *id == node && matches!(reply, HintReply::Awaited));
        if let Some((_, reply)) = awaited {
            *reply = received;
            if !self.hints.members.iter().any(|(_, reply)| matches!(reply, HintReply::Awaited)) {
                self.finish(env);
            }
        }
    }

    fn finish(&mut self, env: &mut Env<'_>) {
        let hints = core::mem::take(&mut self.hints);
        env.notify(self.why, ChildResult::Hints(hints));
        env.cx.end();
    }
}

impl InFlight<Coordinator> for WhyHints {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        env.cx.wake_at(self.until, op);
        let row = env.cx.view().row_version(self.key.partition());
        for (node, _) in
            self.hints.members.iter().filter(|(_, reply)| matches!(reply, HintReply::Awaited))
        {
            env.cx.ask(*node, row, self.until, Body::ReadHints { op, key: self.key.clone() });
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        let mut members = self.hints.members.iter();
        members.any(|(id, reply)| *id == node && matches!(reply, HintReply::Awaited))
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let Body::HintsReply { hints, .. } = answer {
            self.on_reply(env, from, HintReply::Received(hints));
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        self.on_reply(env, from, HintReply::Unresponsive);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        if now < self.until {
            env.cx.wake_at(self.until, self.op);
        } else {
            self.finish(env);
        }
    }
}

/// All members, by likelihood of having a hint: this node, the replicas, their fallbacks (each
/// replica's first choice first), then the rest.
fn likely_hint_nodes(cx: &Context, preference: &Preference) -> Vec<NodeId> {
    let positions = 0..preference.len();
    let fallbacks = positions.clone().map(|at| preference.fallbacks(at).collect());
    let fallbacks: Vec<Vec<NodeId>> = fallbacks.collect();
    let turns = 0..fallbacks.iter().map(Vec::len).max().unwrap_or(0);
    let fallbacks =
        turns.flat_map(|turn| fallbacks.iter().filter_map(move |nodes| nodes.get(turn).copied()));
    let replicas = positions.map(|at| preference.replica(at).id);
    let remaining = cx.view().members.iter().filter(|(_, member)| member.state != State::Left);
    let members = remaining.map(|(id, _)| *id);
    let all = iter::once(cx.me().node).chain(replicas).chain(fallbacks).chain(members);
    let mut seen = BTreeSet::new();
    all.filter(|node| seen.insert(*node)).collect()
}
