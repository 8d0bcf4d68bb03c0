//! The acceptor role for a sequence of Paxos instances.

use crate::{Acceptor, Answer, Request};

/// An acceptor for a sequence of instances, each of which determines the acceptors of the next.
///
/// It votes in only one instance: the one after the last decision that it has learnt. Any majority
/// that advances therefore knows the previous decision, which survives the loss of its proposer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Seat<S, B, V> {
    place: S,
    #[cfg_attr(
        feature = "serde",
        serde(bound(deserialize = "Acceptor<B, V>: serde::Deserialize<'de>"))
    )]
    acceptor: Acceptor<B, V>,
}

/// The result of a request for one instance of a sequence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Heard<B, V> {
    /// The acceptor's response. The `Seat` must be durable before it is sent.
    Vote(Answer<B, V>),
    /// The instance is already decided. The proposer must catch up first.
    Decided,
    /// This acceptor is missing earlier decisions, and must catch up first.
    Behind,
}

impl<S: Ord + Clone, B: Ord + Clone, V: Clone> Seat<S, B, V> {
    /// Creates an acceptor that has not yet voted in instance `place`.
    #[must_use]
    pub fn new(place: S) -> Self {
        Self::from_parts(place, Acceptor::default())
    }

    /// Restores an acceptor from stored state.
    #[must_use]
    pub fn from_parts(place: S, acceptor: Acceptor<B, V>) -> Self {
        Self { place, acceptor }
    }

    /// The instance in which this acceptor votes.
    #[must_use]
    pub fn place(&self) -> &S {
        &self.place
    }

    /// The acceptor state for that instance.
    #[must_use]
    pub fn acceptor(&self) -> &Acceptor<B, V> {
        &self.acceptor
    }

    /// Handles a request for instance `place`.
    pub fn hear(&mut self, place: &S, request: &Request<B, V>) -> Heard<B, V> {
        match place.cmp(&self.place) {
            core::cmp::Ordering::Equal => Heard::Vote(self.acceptor.hear(request)),
            core::cmp::Ordering::Less => Heard::Decided,
            core::cmp::Ordering::Greater => Heard::Behind,
        }
    }

    /// Advances to instance `next`. The preceding decision must be known and durable. Has no effect
    /// unless `next` is later than the current instance.
    pub fn go_on(&mut self, next: S) {
        if next > self.place {
            *self = Self::new(next);
        }
    }
}
