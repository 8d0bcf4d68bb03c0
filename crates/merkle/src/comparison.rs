//! The Merkle tree exchange, which finds the hash ranges in which two replicas differ.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::part::{FAN_OUT, Part};
use crate::tree::Tree;

/// The direction in which data is repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Send local data to the peer.
    Push,
    /// Fetch the peer's data.
    Pull,
    /// Both directions.
    PushPull,
}

/// A query about one hash range of a tree. `T` identifies the tree, so that one message can cover
/// many trees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question<T> {
    /// The tree.
    pub tree: T,
    /// The hash range.
    pub part: Part,
    /// The sender's hashes for the range.
    pub mine: Mine,
}

/// The sender's hashes for a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mine {
    /// The range's 64-bit hash. Asks whether the peer's is equal.
    Sum(u64),
    /// A 16-bit fingerprint of each of the 4 or 16 subranges one or two levels down. Asks which of
    /// them differ.
    Checks(Vec<u16>),
}

/// The response to one [`Question`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The hashes are equal.
    Same,
    /// The hashes differ, and no finer information is available.
    Differs,
    /// The hashes differ. Contains a 16-bit fingerprint of each of the 4 or 16 subranges one or two
    /// levels down.
    Checks(Vec<u16>),
    /// A bitmask of the subranges that differ, with the first in the lowest bit.
    Parts(u16),
    /// The tree does not exist, or is not built yet.
    Unknown,
}

/// The next action for the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<T> {
    /// Send these queries to the peer, and pass its responses to [`Comparison::answered`].
    Ask(Vec<Question<T>>),
    /// This range differs. Send the local [`Listing`](crate::Listing), so that the peer can send
    /// the entries that it is missing.
    Pull(T, Part),
    /// This range differs. Fetch the peer's [`Listing`](crate::Listing), and send the entries that
    /// it is missing.
    Push(T, Part),
    /// One side does not have this tree, or has not built it yet.
    Unknown(T),
}

/// The initiator's state while comparing its trees with a peer's. The peer is stateless and calls
/// [`answer`].
///
/// Equal 64-bit hashes are taken to mean equal contents. The descent compares only 16-bit
/// fingerprints, which depend on `salt`, so it can miss a difference. After repairing the ranges
/// found, compare again until [`is_same`](Self::is_same).
#[derive(Clone, Debug)]
pub struct Comparison<T> {
    direction: Direction,
    /// Ranges still to query.
    open: VecDeque<Open<T>>,
    /// Outstanding queries, each with the depth of its fingerprints below the range.
    asked: Vec<(Open<T>, u8)>,
    found: VecDeque<Step<T>>,
    /// The salt of the last queries.
    salt: u64,
    is_same: bool,
    is_exact: bool,
}

#[derive(Clone, Debug)]
struct Open<T> {
    tree: T,
    part: Part,
    /// Whether the range is known to differ, so that the query is about its subranges.
    differs: bool,
}

/// Number of levels that one query descends.
const STEP: u8 = 2;

/// Responds to a peer's queries, in order. `salt` must be the salt that the peer used.
pub fn answer<'a, T>(
    questions: &[Question<T>],
    salt: u64,
    mut tree: impl FnMut(&T) -> Option<&'a Tree>,
) -> Vec<Answer> {
    let one = |question: &Question<T>| {
        let Some(tree) = tree(&question.tree) else { return Answer::Unknown };
        match &question.mine {
            Mine::Sum(sum) if tree.sum(question.part) == Some(*sum) => Answer::Same,
            Mine::Sum(_) => {
                let finer = tree.level().saturating_sub(question.part.level()).min(STEP);
                let checks = tree.checks(question.part, finer, salt).filter(|_| finer > 0);
                checks.map_or(Answer::Differs, Answer::Checks)
            }
            Mine::Checks(theirs) => {
                // `Differs` if this tree is too coarse, or the number of fingerprints is invalid.
                differing(tree, question.part, theirs, salt).map_or(Answer::Differs, Answer::Parts)
            }
        }
    };
    questions.iter().map(one).collect()
}

/// Returns a bitmask of the subranges whose fingerprints differ from `theirs`, or `None` if the
/// tree cannot resolve them.
fn differing(tree: &Tree, part: Part, theirs: &[u16], salt: u64) -> Option<u16> {
    let finer = if theirs.len() == FAN_OUT { 1 } else { STEP };
    let mine = tree.checks(part, finer, salt).filter(|mine| mine.len() == theirs.len())?;
    let differ = mine.iter().zip(theirs).map(|(mine, theirs)| mine != theirs);
    Some((0..).zip(differ).fold(0, |parts, (at, differs)| parts | u16::from(differs) << at))
}

impl<T: Clone> Comparison<T> {
    /// Starts a comparison of the given ranges of the given trees, usually [`Part::WHOLE`].
    pub fn new(direction: Direction, parts: impl IntoIterator<Item = (T, Part)>) -> Self {
        let open = parts.into_iter().map(|(tree, part)| Open { tree, part, differs: false });
        let (open, asked, found) = (open.collect(), Vec::new(), VecDeque::new());
        Self { direction, open, asked, found, salt: 0, is_same: true, is_exact: false }
    }

    /// Makes the descent compare 64-bit hashes instead of fingerprints, at several times the
    /// traffic. Every range that is not reported was then equal when it was compared, so one pass
    /// suffices, even while both sides take writes. The peer needs no change.
    #[must_use]
    pub fn exact(self) -> Self {
        Self { is_exact: true, ..self }
    }

    /// Whether all ranges compared so far are equal.
    #[must_use]
    pub fn is_same(&self) -> bool {
        self.is_same
    }

    /// Returns the next step, or `None` when the comparison is finished. `tree` looks up the local
    /// trees, and `max` limits the queries per message. Use a new `salt` for each message (a
    /// counter is sufficient), and send it to the peer. Queries without a response are repeated.
    pub fn next<'a>(
        &mut self,
        tree: impl Fn(&T) -> Option<&'a Tree>,
        max: usize,
        salt: u64,
    ) -> Option<Step<T>> {
        if let Some(found) = self.found.pop_front() {
            return Some(found);
        }
        for (lost, _) in self.asked.drain(..).rev() {
            self.open.push_front(lost);
        }
        self.salt = salt;
        let mut questions = Vec::new();
        while questions.len() < max.max(1)
            && let Some(open) = self.open.pop_front()
        {
            let Some(own) = tree(&open.tree) else {
                self.unknown(open.tree);
                continue;
            };
            let finer = own.level().saturating_sub(open.part.level()).min(STEP);
            let mine = match open.differs {
                false => own.sum(open.part).map(Mine::Sum),
                true if finer == 0 => None,
                true => own.checks(open.part, finer, salt).map(Mine::Checks),
            };
            match mine {
                Some(mine) => {
                    let (tree, part) = (open.tree.clone(), open.part);
                    questions.push(Question { tree, part, mine });
                    self.asked.push((open, finer));
                }
                // A range that cannot be subdivided is reported as different.
                None => self.differs(open.tree, open.part),
            }
        }
        if questions.is_empty() { self.found.pop_front() } else { Some(Step::Ask(questions)) }
    }

    /// Handles the peer's responses to the last [`Step::Ask`]. Queries without a response are
    /// repeated, and a duplicate response is ignored.
    ///
    /// Never pass in late responses to earlier queries: they would be matched with the last
    /// queries, and could hide a difference.
    pub fn answered<'a>(&mut self, answers: &[Answer], tree: impl Fn(&T) -> Option<&'a Tree>) {
        let mut asked = core::mem::take(&mut self.asked);
        let unanswered = asked.split_off(answers.len().min(asked.len()));
        for (lost, _) in unanswered.into_iter().rev() {
            self.open.push_front(lost);
        }
        for ((open, finer), answer) in asked.into_iter().zip(answers) {
            let Some(own) = tree(&open.tree) else {
                self.unknown(open.tree);
                continue;
            };
            match answer {
                Answer::Same => {}
                Answer::Unknown => self.unknown(open.tree),
                Answer::Checks(theirs) if self.is_exact && own.level() > open.part.level() => {
                    self.is_same = false;
                    let finer = if theirs.len() == FAN_OUT { 1 } else { STEP };
                    for part in open.part.below(finer.min(own.level() - open.part.level())) {
                        self.open.push_front(Open {
                            tree: open.tree.clone(),
                            part,
                            differs: false,
                        });
                    }
                }
                _ if self.is_exact => self.differs(open.tree, open.part),
                Answer::Parts(parts) if open.differs => self.descend(own, &open, finer, *parts),
                Answer::Checks(theirs) if !open.differs => {
                    self.is_same = false;
                    match differing(own, open.part, theirs, self.salt) {
                        Some(parts) => {
                            let finer = if theirs.len() == FAN_OUT { 1 } else { STEP };
                            self.descend(own, &open, finer, parts);
                        }
                        None if own.level() > open.part.level() => {
                            self.open.push_front(Open { differs: true, ..open });
                        }
                        None => self.differs(open.tree, open.part),
                    }
                }
                Answer::Differs if !open.differs && own.level() > open.part.level() => {
                    self.is_same = false;
                    self.open.push_front(Open { differs: true, ..open });
                }
                Answer::Differs | Answer::Parts(_) | Answer::Checks(_) => {
                    self.differs(open.tree, open.part);
                }
            }
        }
    }

    /// Descends into the subranges that are set in the bitmask `parts`.
    fn descend(&mut self, own: &Tree, open: &Open<T>, finer: u8, parts: u16) {
        let below = (0..).zip(open.part.below(finer)).filter(|(at, _)| parts >> at & 1 == 1);
        for (_, part) in below {
            // A leaf bucket cannot be subdivided.
            if part.level() >= own.level() {
                self.differs(open.tree.clone(), part);
            } else {
                // Depth first, or the queue would grow to a whole level.
                self.open.push_front(Open { tree: open.tree.clone(), part, differs: true });
            }
        }
    }

    fn unknown(&mut self, tree: T) {
        self.is_same = false;
        self.found.push_back(Step::Unknown(tree));
    }

    fn differs(&mut self, tree: T, part: Part) {
        self.is_same = false;
        if self.direction != Direction::Push {
            self.found.push_back(Step::Pull(tree.clone(), part));
        }
        if self.direction != Direction::Pull {
            self.found.push_back(Step::Push(tree, part));
        }
    }
}
