//! Membership events: counters by kind, and a log of the most recent events for watchers.

use std::collections::VecDeque;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_record::NodeId;

/// Number of events kept in the log.
const MAX_EVENTS: usize = 256;

/// A change in a member's status, as this node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberEvent {
    /// The event's sequence number within this process, starting at 1.
    pub number: u64,
    /// The time of the event by this node's wall clock, in Unix milliseconds.
    pub at_ms: u64,
    /// The member.
    pub id: NodeId,
    /// The member's name at the time.
    pub name: Arc<str>,
    /// The change.
    pub change: MemberChange,
}

/// The kind of a [`MemberEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The member was seen for the first time, or again after it was forgotten.
    Joined,
    /// The member has a new process.
    Restarted,
    /// The failure detector changed the member's state, or the member left.
    State {
        /// The previous state.
        from: State,
        /// The new state.
        to: State,
    },
    /// The member was dropped after it had been down or gone for a long time.
    Forgotten,
}

/// The membership events seen by this process.
#[derive(Debug, Default)]
pub struct EventLog {
    /// The number of the last event.
    last: u64,
    kept: VecDeque<MemberEvent>,
    counts: [u64; EVENT_KINDS.len()],
}

/// The kinds of counted events, as metric label values.
pub const EVENT_KINDS: [&str; 10] = [
    "joined",
    "restarted",
    "up",
    "suspect",
    "unreachable",
    "down",
    "left",
    "forgotten",
    "refuted",
    "superseded",
];

impl EventLog {
    /// The number of the last event; 0 before the first.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.last
    }

    /// The events after the one with this number, oldest first.
    ///
    /// # Errors
    /// If some of them are no longer in the log, returns how many.
    pub fn after(&self, number: u64) -> Result<Vec<MemberEvent>, u64> {
        let first = self.last + 1 - self.kept.len() as u64;
        match first.saturating_sub(number.saturating_add(1)) {
            0 => Ok(self.kept.iter().filter(|event| event.number > number).cloned().collect()),
            missed => Err(missed),
        }
    }

    /// The number of events of each [kind](EVENT_KINDS).
    #[must_use]
    pub(crate) fn counts(&self) -> [u64; EVENT_KINDS.len()] {
        self.counts
    }

    pub(crate) fn add(&mut self, at_ms: u64, id: NodeId, name: Arc<str>, change: MemberChange) {
        let kind = match change {
            MemberChange::Joined => "joined",
            MemberChange::Restarted => "restarted",
            MemberChange::State { to, .. } => match to {
                State::Up => "up",
                State::Suspect => "suspect",
                State::Unreachable => "unreachable",
                State::Down => "down",
                State::Left => "left",
            },
            MemberChange::Forgotten => "forgotten",
        };
        self.count(kind);
        self.last += 1;
        if self.kept.len() >= MAX_EVENTS {
            self.kept.pop_front();
        }
        self.kept.push_back(MemberEvent { number: self.last, at_ms, id, name, change });
    }

    /// Counts a refutation: peers considered this node dead, and it corrected them.
    pub(crate) fn refuted(&mut self) {
        self.count("refuted");
    }

    /// Counts a sighting of another process with this node's id.
    pub(crate) fn superseded(&mut self) {
        self.count("superseded");
    }

    fn count(&mut self, kind: &str) {
        let kind = EVENT_KINDS.iter().position(|it| *it == kind);
        kind.into_iter().for_each(|kind| self.counts[kind] += 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(log: &mut EventLog, n: u64, change: MemberChange) {
        log.add(1_000 + n, NodeId(n), format!("n{n}").into(), change);
    }

    #[test]
    fn a_watcher_gets_each_event_once_and_in_order() {
        let mut log = EventLog::default();
        assert_eq!((log.last(), log.after(0)), (0, Ok(Vec::new())));
        add(&mut log, 1, MemberChange::Joined);
        add(&mut log, 2, MemberChange::State { from: State::Up, to: State::Suspect });
        let numbers =
            |after| log.after(after).unwrap().iter().map(|event| event.number).collect::<Vec<_>>();
        assert_eq!(
            (numbers(0), numbers(1), numbers(2), numbers(99)),
            (vec![1, 2], vec![2], vec![], vec![])
        );
        let event = &log.after(1).unwrap()[0];
        assert_eq!((event.at_ms, event.id, &*event.name), (1_002, NodeId(2), "n2"));
    }

    #[test]
    fn a_slow_watcher_learns_how_many_events_it_missed() {
        let mut log = EventLog::default();
        (0..300).for_each(|n| add(&mut log, n, MemberChange::Joined));
        assert_eq!(log.after(0), Err(44));
        assert_eq!(log.after(43), Err(1));
        let kept = log.after(44).unwrap();
        assert_eq!((kept.len(), kept[0].number, kept[255].number), (256, 45, 300));
    }

    #[test]
    fn every_kind_is_counted_separately() {
        let mut log = EventLog::default();
        add(&mut log, 1, MemberChange::Joined);
        add(&mut log, 1, MemberChange::Restarted);
        for to in [State::Up, State::Suspect, State::Unreachable, State::Down, State::Left] {
            add(&mut log, 1, MemberChange::State { from: State::Up, to });
        }
        add(&mut log, 1, MemberChange::Forgotten);
        log.refuted();
        log.superseded();
        assert_eq!(log.counts(), [1; EVENT_KINDS.len()]);
        assert_eq!(
            log.last(),
            8,
            "refutations and superseding processes are counted but not logged"
        );
    }
}
