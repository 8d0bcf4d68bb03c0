//! Notices the live peers that answer none of this node's probes, and gossips them.
//!
//! Gossip routes around a cut link, so both of its ends stay up. A response needs both directions,
//! so each end notices a cut in either of them.

use core::time::Duration;

use kvorum_record::NodeId;

use super::Membership;
use crate::Note;
use crate::context::Context;

/// The gossip key of the peers that a member has no link to. The value has eight bytes for each.
const KEY: &str = "cut";
/// The most peers in that entry.
const MAX_ANNOUNCED: usize = 8;
/// How long probes must go unanswered. A peer that has crashed is down before that.
const CUT_AFTER: Duration = Duration::from_secs(6);
/// How many must go unanswered. In a large cluster, the probes of one peer are seconds apart.
const CUT_AFTER_PROBES: u32 = 3;

/// The probes of a peer since its last response.
#[derive(Debug)]
pub(super) struct Unanswered {
    since: Duration,
    probes: u32,
    is_cut: bool,
}

impl Membership {
    /// Counts the probes that were just sent, and forgets those of peers that are down.
    pub(super) fn await_responses(&mut self, probed: &[NodeId], cx: &mut Context) {
        let now = cx.elapsed();
        for id in probed {
            let first = Unanswered { since: now, probes: 0, is_cut: false };
            let unanswered = self.unanswered.entry(*id).or_insert(first);
            unanswered.probes = unanswered.probes.saturating_add(1);
        }
        let mut has_changed = false;
        for (id, mut unanswered) in core::mem::take(&mut self.unanswered) {
            if !self.is_live(id) {
                has_changed |= unanswered.is_cut;
                continue;
            }
            let is_overdue =
                unanswered.probes >= CUT_AFTER_PROBES && now >= unanswered.since + CUT_AFTER;
            if is_overdue && !unanswered.is_cut {
                unanswered.is_cut = true;
                has_changed = true;
                cx.note(Note::LinkCut { name: self.name_of(id) });
            }
            self.unanswered.insert(id, unanswered);
        }
        if has_changed {
            self.announce_cut_links();
        }
    }

    /// Records that a peer has answered a probe.
    pub(super) fn record_response(&mut self, from: NodeId, cx: &mut Context) {
        if self.unanswered.remove(&from).is_some_and(|unanswered| unanswered.is_cut) {
            cx.note(Note::LinkRestored { name: self.name_of(from) });
            self.announce_cut_links();
        }
    }

    /// The peers that a member says it has no link to.
    pub(crate) fn cut_off_from(&self, id: NodeId) -> Vec<NodeId> {
        let entry = self.get(&id).and_then(|member| member.get(KEY)).unwrap_or_default();
        let (ids, _) = entry.as_chunks();
        ids.iter().take(MAX_ANNOUNCED).map(|bytes| NodeId(u64::from_be_bytes(*bytes))).collect()
    }

    fn announce_cut_links(&mut self) {
        let cut = self.unanswered.iter().filter(|(_, unanswered)| unanswered.is_cut);
        let entry: Vec<u8> =
            cut.take(MAX_ANNOUNCED).flat_map(|(id, _)| id.0.to_be_bytes()).collect();
        if entry.is_empty() {
            self.gossip.remove(KEY);
        } else {
            // If labels have taken all of gossip's keys, only the log names the link.
            self.gossip.set(KEY, entry).ok();
        }
    }
}
