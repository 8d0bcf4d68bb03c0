//! Asking the members of the cluster what they keep as hints of one key, for its replicas. Anybody
//! may: whoever coordinated a write that a replica missed, and whoever stood in for it.
//!
//! This is an operation of its own beside the one that asks the replicas, so that a refusal, or
//! what was not sent, says which of the two questions is meant. One question goes to each member,
//! and at most [`MOST_ASKED`] in all.

use core::iter;
use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_gossip::State;

use crate::shard::Preference;
use crate::shard::common::{Common, Next, NoAnswer};
use crate::shard::in_flight::{InFlight, Told};
use crate::{KeptHint, Message, NodeId, Op, StoredKey};

/// The most members that are sent a question. In larger clusters those are left out that are the
/// least likely to keep anything.
const MOST_ASKED: usize = 64;

/// Asks, and tells the operation that asks the replicas.
#[derive(Debug)]
pub(in crate::shard) struct WhyHints {
    op: Op,
    why: Op,
    key: StoredKey,
    until: Duration,
    hints: HintsOfKey,
}

/// What the members keep of a key.
#[derive(Debug, Default)]
pub(in crate::shard) struct HintsOfKey {
    /// The likeliest first.
    members: Vec<(NodeId, Word)>,
    /// How many more there are that could have been asked.
    unasked: usize,
}

/// What a member said.
#[derive(Debug)]
enum Word {
    /// It has not answered yet.
    Awaited,
    Told(Vec<KeptHint>),
    /// It will not answer, or it is away and was not asked.
    Silent,
}

impl HintsOfKey {
    pub(super) fn unasked(&self) -> usize {
        self.unasked
    }

    /// What is kept for a replica, and by whom.
    pub(super) fn kept_for(&self, target: NodeId) -> Vec<(NodeId, KeptHint)> {
        let told = self.members.iter().filter_map(|(holder, word)| match word {
            Word::Told(hints) => Some((*holder, hints)),
            Word::Awaited | Word::Silent => None,
        });
        let each = told.flat_map(|(holder, hints)| hints.iter().map(move |hint| (holder, hint)));
        let for_target = each.filter(|(_, hint)| hint.target == target);
        for_target.map(|(holder, hint)| (holder, hint.clone())).collect()
    }

    /// Who has not told.
    pub(super) fn silent(&self) -> Vec<NodeId> {
        let silent = self.members.iter().filter(|(_, word)| !matches!(word, Word::Told(_)));
        silent.map(|(id, _)| *id).collect()
    }
}

impl WhyHints {
    /// Every member that is up, this node among them, and the replicas in any case.
    pub(super) fn new(
        common: &Common,
        why: Op,
        place: &Preference,
        key: StoredKey,
        until: Duration,
    ) -> Self {
        let (mut hints, mut asked) = (HintsOfKey::default(), 0);
        for node in likely_holders(common, place) {
            let is_me = node == common.me.node;
            if !is_me && !common.view.is_up(node) && place.position_of(node).is_none() {
                hints.members.push((node, Word::Silent));
            } else if is_me || asked < MOST_ASKED {
                hints.members.push((node, Word::Awaited));
                asked += usize::from(!is_me);
            } else {
                hints.unasked += 1;
            }
        }
        Self { op: Op::UNNAMED, why, key, until, hints }
    }

    /// The first word of a member counts.
    fn heard(&mut self, common: &mut Common, node: NodeId, said: Word) {
        let mut members = self.hints.members.iter_mut();
        let awaited = members.find(|(id, word)| *id == node && matches!(word, Word::Awaited));
        if let Some((_, word)) = awaited {
            *word = said;
            if !self.hints.members.iter().any(|(_, word)| matches!(word, Word::Awaited)) {
                self.finish(common);
            }
        }
    }

    fn finish(&mut self, common: &mut Common) {
        let hints = core::mem::take(&mut self.hints);
        common.then(Next::Tell(self.why, Told::Hints(hints)));
        common.end();
    }
}

impl InFlight for WhyHints {
    fn begin(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        common.deadlines.add(common.now.elapsed, self.until, op);
        let row = common.view.row_version(self.key.partition());
        for (node, _) in self.hints.members.iter().filter(|(_, word)| matches!(word, Word::Awaited))
        {
            common.ask(*node, row, self.until, Message::ReadHints { op, key: self.key.clone() });
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        let mut members = self.hints.members.iter();
        members.any(|(id, word)| *id == node && matches!(word, Word::Awaited))
    }

    fn answered(&mut self, common: &mut Common, from: NodeId, answer: Message) {
        if let Message::HintsReply { hints, .. } = answer {
            self.heard(common, from, Word::Told(hints));
        }
    }

    fn unanswered(&mut self, common: &mut Common, from: NodeId, _: NoAnswer) {
        self.heard(common, from, Word::Silent);
    }

    fn is_due(&mut self, common: &mut Common) {
        let now = common.now.elapsed;
        if now < self.until {
            common.deadlines.add(now, self.until, self.op);
        } else {
            self.finish(common);
        }
    }
}

/// All members: this node, the replicas, who may stand in for them - first whoever is the first to
/// do so for one of them - and the others.
fn likely_holders(common: &Common, place: &Preference) -> Vec<NodeId> {
    let positions = 0..place.len();
    let stand_ins = positions.clone().map(|at| place.stand_ins(at).collect());
    let stand_ins: Vec<Vec<NodeId>> = stand_ins.collect();
    let turns = 0..stand_ins.iter().map(Vec::len).max().unwrap_or(0);
    let stand_ins =
        turns.flat_map(|turn| stand_ins.iter().filter_map(move |nodes| nodes.get(turn).copied()));
    let replicas = positions.map(|at| place.replica(at).id);
    let remaining = common.view.members.iter().filter(|(_, member)| member.state != State::Left);
    let members = remaining.map(|(id, _)| *id);
    let all = iter::once(common.me.node).chain(replicas).chain(stand_ins).chain(members);
    let mut seen = BTreeSet::new();
    all.filter(|node| seen.insert(*node)).collect()
}
