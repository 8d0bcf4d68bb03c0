//! Passes the items of all shards to this node's audience, skips repeats, and reports gaps.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::format::{Acknowledgement, Frame, Item, ItemResult, Part};
use super::{actor_of, has_majority};
use crate::broadcast::{Audience, BroadcastMutant};
use crate::shard::context::Context;
use crate::{ActorId, Body, KeyspaceId, Op, PeerShard, ShardIndex};

/// The truncated journals whose late repeats are still recognised.
const MAX_RETIRED: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Receiver {
    /// The last response to each sender, whose results a repeated frame gets again.
    senders: BTreeMap<PeerShard, Acknowledgement>,
    journals: Positions,
}

/// By storage id and partition.
#[derive(Debug, Default)]
struct Positions(BTreeMap<(u32, u32), Position>);

#[derive(Debug, Default)]
struct Position {
    /// The number and the index of the expected part.
    next: (u64, u32),
    /// False after a loss, which explains the next gap.
    is_exact: bool,
}

impl Receiver {
    pub(crate) fn adopt_view(&mut self, cx: &Context) {
        self.senders.retain(|from, last| actor_of(cx, from.node) == Some(ActorId(last.sender)));
        let retired = self
            .journals
            .0
            .keys()
            .rev()
            .filter(|(id, _)| cx.view().catalog.is_retired(KeyspaceId(*id)));
        for name in retired.skip(MAX_RETIRED).copied().collect::<Vec<_>>() {
            self.journals.0.remove(&name);
        }
        if let Some(audience) = &cx.options().audience
            && cx.me().shard == ShardIndex(0)
            && !has_majority(cx.view())
        {
            self.journals.report_loss(&**audience, Duration::ZERO);
        }
    }

    pub(crate) fn receive(&mut self, cx: &mut Context, from: PeerShard, packed: Bytes) {
        let mutant = cx.mutants().broadcast;
        let Some(audience) = cx.options().audience.as_deref() else { return };
        let Ok(Frame { sender, receiver, first, items, dropped_ago_us }) = Frame::decode(packed)
        else {
            return;
        };
        // A response also tells the sender that it gets this node's messages from now on.
        let is_known =
            actor_of(cx, from.node) == Some(ActorId(sender)) && cx.view().is_up(from.node);
        if !is_known || receiver != cx.options().config.actor.0 {
            return;
        }
        let last = self.senders.entry(from).or_insert_with(|| Acknowledgement {
            sender,
            receiver,
            ..Acknowledgement::default()
        });
        if first > last.next
            && let Some(ago_us) = dropped_ago_us
            && mutant != Some(BroadcastMutant::GapIgnored)
        {
            self.journals.report_loss(audience, Duration::from_micros(ago_us));
        }
        let known = if mutant == Some(BroadcastMutant::NoDedupe) { 0 } else { last.next };
        let end = first.saturating_add(items.len() as u64);
        last.next = last.next.max(end);
        last.results.retain(|result| result.number >= first);
        for (number, item) in (first..end).zip(items).filter(|(number, _)| *number >= known) {
            match Item::decode(item) {
                Ok(Item { messages, part: Some(part), .. }) => {
                    if self.journals.admit(part, audience, mutant) {
                        audience.deliver(&messages);
                    }
                }
                Ok(Item { messages, question, .. }) => last.results.push(ItemResult {
                    number,
                    counts: audience.deliver(&messages),
                    answer: question.map(|question| audience.answer(&question)),
                }),
                Err(_) => self.journals.report_loss(audience, Duration::ZERO),
            }
        }
        cx.send(
            from,
            Body::BroadcastReply { op: Op::UNNAMED, packed: last.encode_to_vec().into() },
        );
    }
}

impl Positions {
    /// Returns whether a part is new.
    fn admit(
        &mut self,
        part: Part,
        audience: &dyn Audience,
        mutant: Option<BroadcastMutant>,
    ) -> bool {
        let Part { storage_id, partition, number, index, is_last } = part;
        let position = self.0.entry((storage_id, partition)).or_default();
        if (number, index) < position.next {
            return mutant == Some(BroadcastMutant::NoDedupe);
        }
        if (number, index) > position.next
            && position.is_exact
            && mutant != Some(BroadcastMutant::GapIgnored)
        {
            self.report_loss(audience, Duration::ZERO);
        }
        let next =
            if is_last { (number.saturating_add(1), 0) } else { (number, index.saturating_add(1)) };
        self.0.insert((storage_id, partition), Position { next, is_exact: true });
        true
    }

    fn report_loss(&mut self, audience: &dyn Audience, ago: Duration) {
        // A subscriber that is spared must learn of the next gap.
        if ago.is_zero() {
            self.0.values_mut().for_each(|position| position.is_exact = false);
        }
        audience.lost(ago);
    }
}
