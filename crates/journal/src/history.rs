//! Tells the histories of a journal apart.
//!
//! A journal that has lost committed writes goes on from an earlier position, and so starts a
//! second *history*. Registers merge by ballot alone, so a copy of the first would damage it.
//!
//! Each leader therefore adds a [`Link`] to a *chain*, and each replica keeps a [`Stamp`]. Copies
//! exchange registers only if their stamps [agree](Stamp::agrees_with). They always do unless a
//! majority has lost data, provided that the caller follows these rules:
//!
//! - Registers travel with the sender's stamp. The receiver [admits](Stamp::admit) that, and stores
//!   its own before them.
//! - A leader ignores [superseded](Stamp::supersedes) entries. It opens the journal again if its
//!   chain has changed since it read the head, and adds a link only in a term above the last one's.
//! - A replica [has the chains](Stamp::without_registers) of the others before its floor rises.
//! - A replica that resyncs first [drops its unused links](Stamp::drop_unused_links).

use bytes::Bytes;
use prost::Message;

use crate::Mutant;
use crate::format::{Entry, Kind, decode};

/// A chain keeps this many links.
const MAX_LINKS: usize = 256;

/// Orders links and records: four numbers, of which the first is the most significant.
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

/// One leader of a history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Link {
    /// Below those of all its writes.
    #[prost(message, required, tag = "1")]
    pub ballot: Ballot,
    /// A random number, because a rollback repeats ballots.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The position of the last entry that the leader found.
    #[prost(uint64, tag = "3")]
    pub start: u64,
    /// Whether an operator has let it start although committed entries are missing.
    #[prost(bool, tag = "4")]
    pub accepts_gaps: bool,
}

impl Link {
    /// A link that accepts no gaps.
    #[must_use]
    pub fn new(ballot: Ballot, id: u64, start: u64) -> Self {
        Self { ballot, id, start, accepts_gaps: false }
    }
}

/// A committed state, from which every later leader of the history must go on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Progress {
    /// The position of its last entry.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// The number of its rows, for people who have to choose a history.
    #[prost(uint64, tag = "2")]
    pub keys: u64,
}

/// The history that a replica's registers belong to. The default is that of an unused journal.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Stamp {
    /// The id of the first link, which the chain may have dropped.
    #[prost(fixed64, tag = "1")]
    origin: u64,
    #[prost(message, repeated, tag = "2")]
    chain: Vec<Link>,
    /// The highest link under which registers were written.
    #[prost(message, optional, tag = "3")]
    written: Option<Link>,
    #[prost(message, required, tag = "4")]
    progress: Progress,
    /// The replica ignores records up to this ballot. The caller sets it before any comparison.
    #[prost(message, required, tag = "5")]
    pub floor: Ballot,
}

impl Stamp {
    /// For registers whose history is not known. It agrees with no stamp that a leader has made,
    /// nor with the default.
    #[must_use]
    pub fn unknown() -> Self {
        let link = Link::default();
        Self { chain: vec![link], written: Some(link), ..Self::default() }
    }

    /// The end of the chain.
    #[must_use]
    pub fn last_link(&self) -> Option<Link> {
        self.chain.last().copied()
    }

    /// The highest that writes have reported.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Whether both copies belong to the history of the newer chain.
    #[must_use]
    pub fn agrees_with(&self, other: &Self) -> bool {
        self.agrees_without(other, None)
    }

    /// Raises this stamp to cover another copy's registers. Returns false, and changes nothing, if
    /// they disagree.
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
    /// entries that are known to be committed.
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

    /// Covers a write under the last link, and returns whether the stamp has changed. This saves
    /// sending the chain. `None` if the chain ends with another link.
    pub fn admit_write(&mut self, link_id: u64, progress: Progress) -> Option<bool> {
        let link = self.last_link().filter(|last| last.id == link_id)?;
        let has_changed = self.written != Some(link) || self.progress < progress;
        self.written = Some(link);
        self.progress = self.progress.max(progress);
        Some(has_changed)
    }

    /// What to admit of an agreeing copy whose registers are not taken.
    #[must_use]
    pub fn without_registers(&self) -> Self {
        Self { origin: self.origin, chain: self.chain.clone(), ..Self::default() }
    }

    /// Drops the links after the written one, and returns whether there were any. The other
    /// replicas may never have had them, and their floor may have passed them meanwhile.
    pub fn drop_unused_links(&mut self) -> bool {
        let before = self.chain.len();
        self.chain.retain(|link| Some(*link) <= self.written);
        self.chain.len() < before
    }

    /// Whether a record is an entry that a later leader did not find. It is not in the history,
    /// and a replay must take it for absent.
    #[must_use]
    pub fn supersedes(&self, register: &[u8], value: &Bytes, ballot: Ballot) -> bool {
        if !Kind::Entry.holds(register) {
            return false;
        }
        let later = self.chain.iter().rev().take_while(|link| link.ballot > ballot);
        let Some(start) = later.map(|link| link.start).min() else { return false };
        decode(value.clone()).is_ok_and(|entry: Entry| entry.position > start)
    }

    /// Whether this copy is *foreign*: `majority` of the others share a history that it is not in.
    /// Pass only replicas that have lost nothing, because others may have copied either history.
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

    fn fits(&self, newer: &Self, rule: Option<Mutant>) -> bool {
        let (earlier, later) = self.split(&newer.chain);
        // A stamp from before the links that are kept cannot be compared. Its replica has most
        // likely been down, and may be needed for a majority.
        let is_too_old = earlier.is_empty()
            && self.origin == newer.origin
            && later.first().is_some_and(|first| first.id != newer.origin);
        // A leader writes only once a majority has its link, so all its successors have it.
        if earlier.last() != self.written.as_ref() && !is_too_old && rule != Some(Mutant::AnyLink) {
            return false;
        }
        // A leader that started below a committed position has replaced the entries after it.
        let mut strict = later.iter().take_while(|link| !link.accepts_gaps);
        if strict.any(|link| link.start < self.progress.position) && rule != Some(Mutant::AnyStart)
        {
            return false;
        }
        // This replica would acknowledge that leader's records, and ignore them.
        let is_hidden = |link: &Link| link.ballot <= self.floor && !self.chain.contains(link);
        !later.iter().any(is_hidden) || rule == Some(Mutant::AnyFloor)
    }

    /// The links of a chain up to this stamp's written one, and those after it.
    fn split<'a>(&self, chain: &'a [Link]) -> (&'a [Link], &'a [Link]) {
        chain.split_at(chain.partition_point(|link| Some(*link) <= self.written))
    }

    /// A link that accepts gaps uses the positions before it again.
    fn progress_in(&self, chain: &[Link]) -> Progress {
        let (_, later) = self.split(chain);
        if later.iter().any(|link| link.accepts_gaps) { Progress::default() } else { self.progress }
    }
}
