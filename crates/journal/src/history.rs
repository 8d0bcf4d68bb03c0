//! Tells the histories of a journal apart, so that replicas are not merged after a rollback.
//!
//! Suppose that three replicas commit entries up to position 900, and two of them are then restored
//! from snapshots that end at 500. The next leader commits other entries from 501 on, which starts
//! a second *history*. Registers merge by ballot alone, so the third replica would mix its old
//! entries into the new ones.
//!
//! Each leader therefore adds a [`Link`], which says where its log starts, to the journal's
//! *chain*, like Kafka's list of leader epochs. Each replica keeps a [`Stamp`]: the chain, and how
//! far its own registers have come in it. Copies exchange registers only if their stamps
//! [agree](Stamp::agrees_with). They always do unless a majority has lost data, provided that the
//! caller follows these rules:
//!
//! - Registers travel with the sender's stamp. The receiver [admits](Stamp::admit) that stamp, and
//!   stores its own updated one before it stores the registers.
//! - A leader ignores [superseded](Stamp::supersedes) entries. It opens the journal again if its
//!   chain has changed since it read the head, and adds a link only in a term above that of the
//!   last link.
//! - A replica [takes the chains](Stamp::without_registers) of the others before its
//!   [floor](Stamp::floor) rises.
//! - A replica that copies its data again first [drops its unused links](Stamp::drop_unused_links).

use bytes::Bytes;
use prost::Message;

use crate::Mutant;
use crate::format::{Entry, Kind, decode};

/// A chain keeps this many links, and then drops the oldest.
const MAX_LINKS: usize = 256;

/// A Paxos ballot, which orders links and records. It is four numbers, compared in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Ballot {
    #[prost(uint64, tag = "1")]
    epoch: u64,
    #[prost(uint64, tag = "2")]
    round: u64,
    #[prost(uint64, tag = "3")]
    place: u64,
    #[prost(uint64, tag = "4")]
    counter: u64,
}

impl From<[u64; 4]> for Ballot {
    fn from([epoch, round, place, counter]: [u64; 4]) -> Self {
        Self { epoch, round, place, counter }
    }
}

impl From<Ballot> for [u64; 4] {
    fn from(ballot: Ballot) -> Self {
        [ballot.epoch, ballot.round, ballot.place, ballot.counter]
    }
}

/// The record of one leader in a history: its ballot, and the log position from which it went on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Link {
    /// A lower bound for the ballots of this leader's writes.
    #[prost(message, required, tag = "1")]
    pub ballot: Ballot,
    /// A random number that identifies the link. The ballot cannot, because it may be used again
    /// after a rollback.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The position of the last entry that the leader found.
    #[prost(uint64, tag = "3")]
    pub start: u64,
    /// Whether an operator has allowed this leader to start although committed entries are missing.
    #[prost(bool, tag = "4")]
    pub accepts_gaps: bool,
}

impl Link {
    /// A link that does not accept missing entries.
    #[must_use]
    pub fn new(ballot: Ballot, id: u64, start: u64) -> Self {
        Self { ballot, id, start, accepts_gaps: false }
    }
}

/// A position that is known to be committed. Every later leader of the same history must find at
/// least this much of the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Progress {
    /// The position of the last entry that is known to be committed.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// The number of rows at that position. It helps an operator to choose between histories.
    #[prost(uint64, tag = "2")]
    pub keys: u64,
}

/// Identifies the history that one replica's registers belong to: the chain of leaders, the last of
/// them whose writes the replica has, and the highest committed position that it knows.
///
/// The default is the stamp of a journal that has never been written.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Stamp {
    /// The id of the history's first link. It is kept after the chain has dropped that link.
    #[prost(fixed64, tag = "1")]
    origin: u64,
    #[prost(message, repeated, tag = "2")]
    chain: Vec<Link>,
    /// The *written link*: that of the latest leader whose writes this replica may have.
    #[prost(message, optional, tag = "3")]
    written: Option<Link>,
    #[prost(message, required, tag = "4")]
    progress: Progress,
    /// The replica takes all records up to this ballot for settled, and ignores any that arrive.
    /// The caller must set this field before it compares stamps.
    #[prost(message, required, tag = "5")]
    pub floor: Ballot,
}

impl Stamp {
    /// The stamp for registers whose history is not known. It agrees with no stamp that a leader
    /// has made, nor with the default.
    #[must_use]
    pub fn unknown() -> Self {
        let link = Link::default();
        Self { chain: vec![link], written: Some(link), ..Self::default() }
    }

    /// The link of the latest leader that this replica knows of.
    #[must_use]
    pub fn last_link(&self) -> Option<Link> {
        self.chain.last().copied()
    }

    /// The highest position that this replica knows to be committed, from writes or other stamps.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Whether both copies belong to one history: that of the newer of their two chains.
    #[must_use]
    pub fn agrees_with(&self, other: &Self) -> bool {
        self.agrees_without(other, None)
    }

    /// Merges another copy's stamp into this one, before that copy's registers are stored here.
    /// Returns false, and changes nothing, if the stamps disagree.
    #[must_use]
    pub fn admit(&mut self, other: &Self) -> bool {
        self.admit_without(other, None)
    }

    #[doc(hidden)]
    #[must_use]
    pub fn admit_without(&mut self, other: &Self, rule: Option<Mutant>) -> bool {
        if !self.agrees_without(other, rule) {
            return false;
        }
        if other.last_link() > self.last_link() {
            self.origin = other.origin;
            self.chain.clone_from(&other.chain);
        }
        self.progress = self.progress_in(&self.chain).max(other.progress_in(&self.chain));
        self.written = self.written.max(other.written);
        true
    }

    /// Adds a leader's link. Returns false if the journal is *torn*: the leader has not found all
    /// entries that are known to be committed, and its link does not accept gaps.
    ///
    /// # Panics
    /// If its ballot is not above the last link's.
    #[must_use]
    pub fn add_link(&mut self, link: Link) -> bool {
        assert!(self.last_link().is_none_or(|last| last.ballot < link.ballot), "links must rise");
        if link.start < self.progress.position && !link.accepts_gaps {
            return false;
        }
        if self.chain.is_empty() {
            self.origin = link.id;
        } else if self.chain.len() >= MAX_LINKS {
            self.chain.remove(0);
        }
        self.chain.push(link);
        self.progress = self.progress_in(&self.chain);
        true
    }

    /// Updates the stamp for a write by the leader whose link is `link_id`, so that the write need
    /// not carry the whole chain. Returns whether the stamp has changed, or `None` if the chain
    /// does not end with that link. The write must then be rejected.
    pub fn admit_write(&mut self, link_id: u64, progress: Progress) -> Option<bool> {
        let link = self.last_link().filter(|last| last.id == link_id)?;
        let has_changed = self.written != Some(link) || self.progress < progress;
        self.written = Some(link);
        self.progress = self.progress.max(progress);
        Some(has_changed)
    }

    /// This stamp with only its chain. [Admit](Self::admit) the result to learn another copy's
    /// links without taking its registers.
    #[must_use]
    pub fn without_registers(&self) -> Self {
        Self { origin: self.origin, chain: self.chain.clone(), ..Self::default() }
    }

    /// Drops the links of the leaders after the last one whose writes this replica has, and returns
    /// whether there were any.
    ///
    /// Such a link may never have reached the other replicas, whose floor may since have passed its
    /// ballot. It would then make this copy look like one from another history.
    pub fn drop_unused_links(&mut self) -> bool {
        let before = self.chain.len();
        self.chain.retain(|link| Some(*link) <= self.written);
        self.chain.len() < before
    }

    /// Whether a record is an entry that a later leader did not find: its position is above the
    /// start of a link with a higher ballot. Such an entry is not part of the history, and a replay
    /// must treat it as absent.
    #[must_use]
    pub fn supersedes(&self, register: &[u8], value: &Bytes, ballot: Ballot) -> bool {
        if !Kind::Entry.holds(register) {
            return false;
        }
        let later = self.chain.iter().rev().take_while(|link| link.ballot > ballot);
        let Some(start) = later.map(|link| link.start).min() else { return false };
        decode(value.clone()).is_ok_and(|entry: Entry| entry.position > start)
    }

    /// Whether this copy is *foreign*: at least `majority` of the `others` agree with each other,
    /// and disagree with this one. Pass only the stamps of replicas that have lost no data, because
    /// a rebuilt replica may have copied either history.
    #[must_use]
    pub fn is_outvoted(&self, others: &[&Self], majority: usize) -> bool {
        let against: Vec<_> = others.iter().filter(|other| !self.agrees_with(other)).collect();
        against.iter().any(|newest| {
            let older = against.iter().filter(|other| other.last_link() <= newest.last_link());
            older.filter(|other| other.agrees_with(newest)).count() >= majority
        })
    }

    fn agrees_without(&self, other: &Self, rule: Option<Mutant>) -> bool {
        let rule = rule.filter(|_| cfg!(feature = "mutants"));
        let newer = if other.last_link() > self.last_link() { other } else { self };
        rule == Some(Mutant::MergeHistories) || self.fits(newer, rule) && other.fits(newer, rule)
    }

    /// Whether this copy's registers belong to the history that the chain of `newer` describes.
    fn fits(&self, newer: &Self, rule: Option<Mutant>) -> bool {
        let (earlier, later) = self.split(&newer.chain);
        // The newer chain has the same origin, but has dropped all links up to this copy's written
        // one, so the two cannot be compared. Assume that they agree: this replica has most likely
        // been down for long, and may be needed for a majority.
        let is_too_old = earlier.is_empty()
            && self.origin == newer.origin
            && later.first().is_some_and(|first| first.id != newer.origin);
        // A leader writes only once a majority has its link, so all its successors have that link.
        // If the newer chain lacks it, this copy has writes of a leader from another history.
        if earlier.last() != self.written.as_ref() && !is_too_old && rule != Some(Mutant::AnyLink) {
            return false;
        }
        // A later leader has started below a position that this copy knows to be committed. It has
        // replaced committed entries, so the histories have forked.
        let mut strict = later.iter().take_while(|link| !link.accepts_gaps);
        if strict.any(|link| link.start < self.progress.position) && rule != Some(Mutant::AnyStart)
        {
            return false;
        }
        // The newer chain has a leader that this copy has never heard of, with a ballot at or below
        // this copy's floor. This replica would acknowledge that leader's records, but not store
        // them.
        let is_hidden = |link: &Link| link.ballot <= self.floor && !self.chain.contains(link);
        !later.iter().any(is_hidden) || rule == Some(Mutant::AnyFloor)
    }

    /// Splits `chain` after this stamp's written link.
    fn split<'a>(&self, chain: &'a [Link]) -> (&'a [Link], &'a [Link]) {
        chain.split_at(chain.partition_point(|link| Some(*link) <= self.written))
    }

    /// This stamp's progress, as far as it is valid under `chain`. A later leader that accepts gaps
    /// reuses the lost positions, so the progress from before it no longer counts.
    fn progress_in(&self, chain: &[Link]) -> Progress {
        let (_, later) = self.split(chain);
        if later.iter().any(|link| link.accepts_gaps) { Progress::default() } else { self.progress }
    }
}
