//! Cluster membership and failure detection by gossip, for ten nodes or thousands, as a pure state
//! machine.
//!
//! Every node keeps a member list. In each round it increments its heartbeat, exchanges updates
//! with a few random members, and contacts the few members that it *watches*. A watcher whose phi
//! accrual timeout for a member expires becomes a *witness* against it. A member is `down` only
//! when two witnesses agree, or `unreachable` when no second witness is possible. A live member
//! refutes any suspicion of itself.
//!
//! The state machine is [`Gossip`]. It has no clock, socket, thread or source of randomness. The
//! caller passes the time as a [`Duration`](core::time::Duration) since an epoch of its choice,
//! supplies a random seed, and executes the returned [`Effect`]s. It is deterministic, so a whole
//! cluster can run in one test in virtual time.
//!
//! | Topic | Types |
//! |---|---|
//! | state machine | [`Gossip`], [`Setup`] |
//! | inputs and outputs | [`Input`], [`Evidence`]; [`Effect`], [`Event`] |
//! | messages | [`Message`], [`Digest`], [`Delta`], [`Range`]; [`Envelope`], [`ClusterTag`] |
//! | encoding of ids and addresses | [`Codec`], [`Reader`] |
//! | member list | [`Member`], [`Record`], [`State`], [`Incarnation`] |
//! | settings | [`Config`] |
//! | errors | [`Error`], [`SetError`], [`DecodeError`], [`OpenError`] |
//!
//! `ALGORITHM.md`, in the crate's root, describes the protocol and its guarantees. The example
//! `udp_members` runs a member on a UDP socket.
//!
//! # Features
//!
//! `serde`, off by default, implements `Serialize` and `Deserialize` for [`Message`], [`Config`],
//! [`Setup`], [`Incarnation`], [`State`] and [`ClusterTag`], and `Serialize` for [`Member`],
//! [`Record`] and [`Event`]. It does not need `std`.
//!
//! # Sources
//!
//! - R. van Renesse, Y. Minsky, M. Hayden, *A Gossip-Style Failure Detection Service* (Middleware
//!   1998): heartbeat counters spread by gossip; delayed cleanup, so that stale gossip does not
//!   resurrect failed members.
//! - R. van Renesse, D. Dumitriu, V. Gough, C. Thomas, *Efficient Reconciliation and Flow Control
//!   for Anti-Entropy Protocols* (LADIS 2008), known as Scuttlebutt: versioned member state, sent
//!   in version order.
//! - A. Demers et al., *Epidemic Algorithms for Replicated Database Maintenance* (PODC 1987):
//!   push-pull anti-entropy, rumour mongering, death certificates.
//! - A. Das, I. Gupta, A. Motivala, *SWIM* (DSN 2002): incarnations, and the refutation of a
//!   suspicion.
//! - A. Dadgar, J. Phillips, J. Currey, *Lifeguard: Local Health Awareness for More Accurate
//!   Failure Detection* (2018): a slow node lengthens its own timeouts.
//! - N. Hayashibara, X. Défago, R. Yared, T. Katayama, *The φ Accrual Failure Detector* (SRDS
//!   2004): timeouts derived from observed heartbeat intervals.
//! - L. Suresh et al., *Stable and Consistent Membership at Scale with Rapid* (ATC 2018): watchers
//!   from several pseudo-random rings.
//! - G. DeCandia et al., *Dynamo* (SOSP 2007): seeds to prevent logical partitions (section 4.8).
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod accusations;
mod codec;
mod config;
mod envelope;
mod error;
mod gossip;
mod health;
mod io;
mod judgement;
mod member;
mod message;
mod random;
mod record;
mod roster;
mod rumours;
#[cfg(feature = "serde")]
mod serialization;
mod watch;
mod zombie;

#[cfg(test)]
mod tests;

pub use codec::{Codec, MAX_ADDRESS_BYTES, MAX_ID_BYTES, Reader};
pub use config::Config;
pub use envelope::{ClusterTag, Envelope};
pub use error::{DecodeError, Error, OpenError, SetError};
pub use gossip::{Address, Gossip, Id};
pub use io::{Effect, Event, Evidence, Input, Setup};
pub use member::{Incarnation, Member, State};
pub use message::{Delta, Digest, Message, MessageKind, Range};
pub use record::{MAX_KEY_BYTES, MAX_KEYS, MAX_VALUE_BYTES, Record};
pub use roster::MAX_MEMBERS;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;
