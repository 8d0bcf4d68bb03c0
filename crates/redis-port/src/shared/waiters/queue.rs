//! The waiters of one key, and what the feed has shown of that key.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kvorum_redis::{Blocking, Kind};

/// How often a node reports that it has lost an element of a queue without having tried for it.
const LOSS_REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The waiters of one key that compete for the same elements.
#[derive(Clone, PartialEq)]
pub(super) enum Line {
    Pops(Kind),
    Group(Bytes),
    /// Those that read a stream without a group. Each gets every entry.
    Readers,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) lines: Vec<(Line, BTreeSet<u64>)>,
    /// The type of the key after its last change, if that has left elements.
    pub(super) kind: Option<Kind>,
    /// Whether the last two changes have both left elements.
    pub(super) has_backlog: bool,
    /// How many waiters of each line the latest changes are to wake, and whether those changes have
    /// brought new work. Both are kept during a pause.
    pub(super) due: usize,
    pub(super) has_new_work: bool,
    pub(super) is_paused: bool,
    /// Whether a client of this node has been served since the last new work was released.
    pub(super) has_served: bool,
    no_loss_report_before: Duration,
}

impl Line {
    pub(super) fn of(blocking: &Blocking) -> Self {
        match &blocking.group {
            Some(name) => Self::Group(Bytes::copy_from_slice(name)),
            None if blocking.kind == Kind::Stream => Self::Readers,
            None => Self::Pops(blocking.kind),
        }
    }

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Pops(kind) => *kind,
            Self::Group(_) | Self::Readers => Kind::Stream,
        }
    }
}

impl Queue {
    pub(super) fn line(&mut self, line: &Line) -> &mut BTreeSet<u64> {
        let index = self.lines.iter().position(|(other, _)| other == line).unwrap_or_else(|| {
            self.lines.reserve_exact(1);
            self.lines.push((line.clone(), BTreeSet::new()));
            self.lines.len() - 1
        });
        &mut self.lines[index].1
    }

    /// Notes a change that has left a value of this type, or none.
    pub(super) fn on_change(&mut self, kind: Option<Kind>) {
        let was_filled = std::mem::replace(&mut self.kind, kind).is_some();
        self.has_backlog = was_filled && kind.is_some();
        self.has_new_work |= self.lines.iter().any(|(line, _)| match line {
            Line::Pops(wanted) => !was_filled && kind == Some(*wanted),
            Line::Group(_) => kind.is_some(),
            Line::Readers => false,
        });
        self.due = match kind {
            // A consumer's read is a change too, which wakes the next one.
            Some(Kind::Stream) => self.due + 1,
            // The number of pops doubles with each round, so one large push soon serves all.
            _ if was_filled => self.due + 2,
            _ => 1,
        };
    }

    /// Forgets the new work. Returns true if it has all gone elsewhere before any waiter was woken,
    /// and that should be reported now.
    pub(super) fn end_work(&mut self, now: Duration) -> bool {
        if !std::mem::take(&mut self.has_new_work) {
            return false;
        }
        let has_served = std::mem::take(&mut self.has_served);
        if has_served || self.kind.is_some() || now < self.no_loss_report_before {
            return false;
        }
        self.no_loss_report_before = now + LOSS_REPORT_INTERVAL;
        true
    }
}
