//! The difference between two rings: which tokens changed their owner.

use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use crate::{Key, Token};

/// A range of tokens that changed its owner.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move<N> {
    /// The tokens. A range never wraps: an arc across token 0 is split in two.
    pub tokens: RangeInclusive<Token>,
    /// The previous owner.
    pub from: N,
    /// The new owner.
    pub to: N,
}

impl<N> Move<N> {
    /// The fraction of all tokens that is in this range.
    #[must_use]
    pub fn share(&self) -> f64 {
        share_of(u128::from(self.tokens.end().0 - self.tokens.start().0) + 1)
    }
}

/// What moved between two rings; the result of [`Ring::moves_to`](crate::Ring::moves_to).
///
/// ```
/// use kvorum_ring::Ring;
///
/// let (before, after) = (Ring::new(["a", "b", "c"]), Ring::new(["a", "b"]));
/// let moves = before.moves_to(&after);
/// for (from, to, share) in moves.transfers() {
///     println!("{from} hands {:.1}% of all keys to {to}", 100.0 * share);
/// }
/// assert_eq!(moves.get("user:1").is_some(), before.get("user:1") == Some(&"c"));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moves<N> {
    ranges: Vec<Move<N>>,
}

impl<N> Moves<N> {
    /// The ranges that moved, ascending and disjoint. Adjacent ranges differ in an owner.
    #[must_use]
    pub fn ranges(&self) -> &[Move<N>] {
        &self.ranges
    }

    /// Whether no token moved.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The move of a key; `None` if it kept its node.
    pub fn get<Kind>(&self, key: impl Key<Kind>) -> Option<&Move<N>> {
        self.at(Token::of_key(key))
    }

    /// The move of a token; `None` if it kept its owner.
    #[must_use]
    pub fn at(&self, token: Token) -> Option<&Move<N>> {
        let index = self.ranges.partition_point(|moved| *moved.tokens.end() < token);
        self.ranges.get(index).filter(|moved| moved.tokens.contains(&token))
    }

    /// The fraction of all tokens that moved, which is the expected fraction of keys.
    #[must_use]
    pub fn share(&self) -> f64 {
        // The sum of no floats is -0, which would be printed with its sign.
        self.ranges.iter().fold(0.0, |sum, moved| sum + moved.share())
    }

    /// The moves summed per pair of nodes, in ascending order: the previous owner, the new owner,
    /// and the fraction of all tokens.
    pub fn transfers(&self) -> impl Iterator<Item = (&N, &N, f64)>
    where
        N: Ord,
    {
        let mut shares = BTreeMap::new();
        for moved in &self.ranges {
            *shares.entry((&moved.from, &moved.to)).or_insert(0.0) += moved.share();
        }
        shares.into_iter().map(|((from, to), share)| (from, to, share))
    }

    /// Collects consecutive arcs from token 0, each given as its last token and its two owners.
    pub(crate) fn from_arcs<'a>(arcs: impl Iterator<Item = (Token, &'a N, &'a N)>) -> Self
    where
        N: Clone + PartialEq + 'a,
    {
        let mut ranges: Vec<Move<N>> = Vec::new();
        let mut start = Token(0);
        let mut previous = None;
        for (end, from, to) in arcs {
            if from != to {
                match ranges.last_mut() {
                    Some(last) if previous == Some((from, to)) => {
                        last.tokens = *last.tokens.start()..=end;
                    }
                    _ => {
                        ranges.push(Move {
                            tokens: start..=end,
                            from: from.clone(),
                            to: to.clone(),
                        });
                    }
                }
            }
            previous = Some((from, to));
            start = Token(end.0.wrapping_add(1));
        }
        Self { ranges }
    }
}

/// The fraction of the ring that this many tokens make up.
pub(crate) fn share_of(tokens: u128) -> f64 {
    tokens as f64 / (1u128 << 64) as f64
}
