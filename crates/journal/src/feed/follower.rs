//! Follows keys through the feeds of several journals while their ranges move.
//!
//! A key's life is a series of *tenures*, one in each journal that has owned it. Each tenure has a
//! version between those of the moves that begin and end it. A follower reads the tenures of each
//! key in that order. It needs no state besides its positions, because the journals' recent moves
//! tell which tenure of each key those positions are in.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::moves::{Move, Moves};
use crate::{Changes, Cursor, Mutant, Range, Watch};

/// Decides which feeds to read, so that each change of some keys is read once, and in the order of
/// its key. It does no I/O.
///
/// 1. Call [`plan`](Self::plan) until it is [ready](Plan::Ready).
/// 2. Poll each of the [`positions`](Self::positions) that is not [stopped](Self::is_stopped), with
///    [`Watch::stops_at_moves`], and pass the results to [`advance`](Self::advance).
/// 3. Plan again when a feed stops, and after a pause while one [stays stopped](Self::is_waiting).
///
/// The positions at any time are a cursor from which another follower can continue.
#[derive(Debug)]
pub struct Follower {
    keys: Range,
    positions: BTreeMap<u32, Cursor>,
    /// The journals that are followed from their present ends, once they have told those.
    unplaced: BTreeSet<u32>,
    /// Further positions of the first cursor, which matter only if some of the keys have moved.
    spare: BTreeMap<u32, Cursor>,
    start: Start,
    /// The last answer of each journal.
    known: BTreeMap<u32, Moves>,
    stopped: BTreeSet<u32>,
    /// The arrivals, by journal and version, for which this plan has asked their journal again.
    awaited: BTreeSet<(u32, u64)>,
    mutant: Option<Mutant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    FromCursor,
    FromNow,
    /// A plan was ready, so changes may have been read.
    Done,
}

/// The result of [`Follower::plan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// The positions are up to date.
    Ready,
    /// Send the [question](Follower::question) to these journals, pass their replies to
    /// [`learn`](Follower::learn), and plan again.
    Ask(Vec<u32>),
    /// At the positions, some of the keys were in none of their journals.
    Uncovered,
    /// The follower cannot continue, because a journal does not know a move that it has met.
    Expired,
}

/// Where the follower stands in the tenures of some keys that have always moved together.
#[derive(Clone, Copy, Debug)]
struct Standing {
    /// The latest tenure that it has reached.
    reached: Option<Tenure>,
    /// The version of the earliest tenure that a followed journal has yet to show in full.
    first_unread: u64,
}

#[derive(Clone, Copy, Debug)]
struct Tenure {
    journal: u32,
    version: u64,
    /// Set if the follower has passed only the departure from this journal, and not the arrival.
    source: Option<u32>,
}

/// By the first key of each interval.
type Standings = BTreeMap<Bytes, Standing>;

impl Follower {
    /// Continues after a cursor. `owners` are the journals that probably own the keys now. The
    /// cursor's other journals are asked only if those do not suffice.
    #[must_use]
    pub fn new(keys: Range, cursor: BTreeMap<u32, Cursor>, owners: &BTreeSet<u32>) -> Self {
        let (positions, spare) =
            cursor.into_iter().partition(|(journal, _)| owners.contains(journal));
        Self { positions, spare, start: Start::FromCursor, ..Self::from_now(keys, BTreeSet::new()) }
    }

    /// Starts at the present ends of the feeds. `owners` may be from a stale map.
    #[must_use]
    pub fn from_now(keys: Range, owners: BTreeSet<u32>) -> Self {
        Self {
            keys,
            positions: BTreeMap::new(),
            unplaced: owners,
            spare: BTreeMap::new(),
            start: Start::FromNow,
            known: BTreeMap::new(),
            stopped: BTreeSet::new(),
            awaited: BTreeSet::new(),
            mutant: None,
        }
    }

    /// Switches off one safety rule, for a test.
    #[doc(hidden)]
    #[cfg(feature = "mutants")]
    pub fn set_mutant(&mut self, mutant: Option<Mutant>) {
        self.mutant = mutant;
    }

    /// The journals to follow, each with the position after the changes that were read.
    #[must_use]
    pub fn positions(&self) -> &BTreeMap<u32, Cursor> {
        &self.positions
    }

    /// Whether a journal's feed must not be read on before a plan says so.
    #[must_use]
    pub fn is_stopped(&self, journal: u32) -> bool {
        self.stopped.contains(&journal)
    }

    /// Whether some feed is stopped.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        !self.stopped.is_empty()
    }

    /// The request for [`Plan::Ask`].
    #[must_use]
    pub fn question(&self) -> Watch {
        Watch { keys: self.keys.clone(), wants_moves: true, ..Watch::default() }
    }

    /// Takes a journal's reply to the [question](Self::question).
    pub fn learn(&mut self, journal: u32, reply: Changes) {
        let moves = reply.moves.map_or_default(|moves| *moves);
        if self.unplaced.remove(&journal) {
            self.positions.insert(journal, moves.end);
        }
        self.known.insert(journal, moves);
    }

    /// Notes that a followed feed was read up to `next`, and whether it has
    /// [stopped](Changes::is_at_move) there.
    pub fn advance(&mut self, journal: u32, next: Cursor, is_at_move: bool) {
        self.positions.insert(journal, next);
        if is_at_move {
            self.stopped.insert(journal);
            self.known.remove(&journal);
        }
    }

    /// Brings the positions up to date with the moves that they have reached.
    pub fn plan(&mut self) -> Plan {
        loop {
            let followed = self.positions.keys().chain(&self.unplaced).copied();
            let unknown: Vec<_> =
                followed.filter(|journal| !self.known.contains_key(journal)).collect();
            if !unknown.is_empty() {
                return Plan::Ask(unknown);
            }
            if let Some(plan) = self.take_step() {
                return plan;
            }
        }
    }

    /// Makes one change, after which the standings are outdated, or returns the result of the plan.
    fn take_step(&mut self) -> Option<Plan> {
        let standings = self.standings();
        let is_covered = standings.values().all(|standing| standing.reached.is_some());
        let has_moves = self.known.values().any(|moves| !moves.recent.is_empty());
        if !self.spare.is_empty() && (has_moves || !is_covered) {
            self.positions.append(&mut self.spare);
            return None;
        }
        // A cursor whose positions are from different times, such as those of a scan's pages, can
        // be past an arrival and yet before earlier changes of the same keys. Go back to that
        // arrival, unless that would repeat changes that this follower has read.
        if let Some((journal, marker)) = self.premature_arrival(&standings) {
            if self.start == Start::Done {
                return Some(Plan::Expired);
            }
            self.positions.insert(journal, marker);
            return None;
        }
        let mut needed = BTreeSet::new();
        for standing in standings.values() {
            let Some(tenure) = standing.reached else { return Some(Plan::Uncovered) };
            if standing.first_unread < tenure.version {
                return Some(Plan::Expired);
            }
            if !self.positions.contains_key(&tenure.journal) {
                return self.join(tenure.journal, &standings);
            }
            if tenure.source.is_some() && standing.first_unread != tenure.version {
                // The target's answer lacks the arrival, perhaps because it is older than that.
                if !self.awaited.insert((tenure.journal, tenure.version)) {
                    return Some(Plan::Expired);
                }
                self.known.remove(&tenure.journal);
                return None;
            }
            // The source stays in the cursor until the arrival is passed, because only its
            // departure shows that the earlier tenures are read.
            needed.extend(tenure.source.into_iter().chain([tenure.journal]));
        }
        for journal in self.stopped.clone() {
            let position = self.positions[&journal];
            let recent = &self.known[&journal].recent;
            let Some(moved) = recent.iter().find(|moved| moved.marker == position) else {
                return Some(Plan::Expired);
            };
            // The changes after an arrival must wait for those at the earlier owners.
            let is_due = !moved.is_arrival()
                || within(&standings, &moved.range).all(|standing| standing.is_at(moved))
                || self.omits(Mutant::FollowAheadOfSource);
            if is_due {
                self.positions.insert(journal, Cursor::new(position.position, position.offset + 1));
                self.stopped.remove(&journal);
                return None;
            }
        }
        self.positions.retain(|journal, _| needed.contains(journal));
        self.stopped.retain(|journal| needed.contains(journal));
        // A stopped feed cannot show the departure that another one waits for, so the next plan
        // asks its journal again.
        self.known.retain(|journal, _| needed.contains(journal) && !self.stopped.contains(journal));
        self.spare.clear();
        self.awaited.clear();
        self.start = Start::Done;
        Some(Plan::Ready)
    }

    /// Begins to follow a journal to which some of the keys have departed.
    fn join(&mut self, journal: u32, standings: &Standings) -> Option<Plan> {
        if self.start == Start::FromNow {
            self.unplaced.insert(journal);
            return None;
        }
        let Some(moves) = self.known.get(&journal) else { return Some(Plan::Ask(vec![journal])) };
        // Other keys may have arrived there before, from a feed that has not been read up to their
        // departure yet. Start at the first such arrival, or their changes would be skipped.
        let is_ahead = |moved: &&Move| {
            let mut tenures = within(standings, &moved.range).filter_map(|found| found.reached);
            moved.is_arrival() && tenures.any(|tenure| tenure.version <= moved.version)
        };
        let mut arrivals = moves.recent.iter().filter(is_ahead);
        let first =
            if self.omits(Mutant::JoinFeedLate) { arrivals.next_back() } else { arrivals.next() };
        let Some(first) = first else { return Some(Plan::Expired) };
        self.positions.insert(journal, first.marker);
        None
    }

    /// An arrival that the positions have passed, although an earlier tenure is not read yet.
    fn premature_arrival(&self, standings: &Standings) -> Option<(u32, Cursor)> {
        self.positions.iter().find_map(|(journal, position)| {
            let is_premature = |moved: &&Move| {
                moved.is_arrival()
                    && moved.is_before(*position)
                    && within(standings, &moved.range)
                        .any(|standing| standing.first_unread < moved.version)
            };
            Some((*journal, self.known[journal].recent.iter().find(is_premature)?.marker))
        })
    }

    fn standings(&self) -> Standings {
        let mut bounds = BTreeSet::from([&self.keys.start]);
        for moves in self.known.values() {
            let owned = moves.owned.iter().map(|owned| &owned.range);
            for range in owned.chain(moves.recent.iter().map(|moved| &moved.range)) {
                bounds.extend(range.end.iter().chain([&range.start]));
            }
        }
        let unknown = Standing { reached: None, first_unread: u64::MAX };
        let starts = bounds.into_iter().filter(|bound| self.keys.contains(bound));
        let mut standings = starts.map(|start| (start.clone(), unknown)).collect();
        for (journal, position) in &self.positions {
            add_tenures(&mut standings, *journal, *position, &self.known[journal]);
        }
        standings
    }

    fn omits(&self, rule: Mutant) -> bool {
        cfg!(feature = "mutants") && self.mutant == Some(rule)
    }
}

impl Standing {
    /// Whether the follower has passed the departure that belongs to an arrival.
    fn is_at(&self, arrival: &Move) -> bool {
        self.reached.is_some_and(|tenure| tenure.version >= arrival.version)
    }

    fn reach(&mut self, tenure: Tenure) {
        let rank = |tenure: Tenure| (tenure.version, tenure.source.is_none());
        if self.reached.is_none_or(|reached| rank(reached) < rank(tenure)) {
            self.reached = Some(tenure);
        }
    }
}

/// Adds what one journal knows. Its ranges at `position` are its present ones, with the later moves
/// undone.
fn add_tenures(standings: &mut Standings, journal: u32, position: Cursor, moves: &Moves) {
    let mut versions = BTreeMap::new();
    for owned in &moves.owned {
        for (start, _) in standings.range::<[u8], _>(owned.range.bounds()) {
            versions.insert(start.clone(), owned.version);
        }
    }
    for moved in moves.recent.iter().rev() {
        for (start, standing) in standings.range_mut::<[u8], _>(moved.range.bounds()) {
            match (moved.target, moved.is_before(position)) {
                (None, true) => {}
                (None, false) => {
                    versions.remove(start);
                    standing.first_unread = standing.first_unread.min(moved.version);
                }
                (Some(target), true) => {
                    let source = Some(journal);
                    standing.reach(Tenure { journal: target, version: moved.version, source });
                }
                (Some(_), false) => {
                    versions.insert(start.clone(), moved.version.saturating_sub(1));
                }
            }
        }
    }
    for (start, version) in versions {
        let standing = standings.get_mut(&start).expect("the key is from this map");
        standing.first_unread = standing.first_unread.min(version);
        standing.reach(Tenure { journal, version, source: None });
    }
}

fn within<'a>(standings: &'a Standings, range: &'a Range) -> impl Iterator<Item = &'a Standing> {
    standings.range::<[u8], _>(range.bounds()).map(|(_, standing)| standing)
}
