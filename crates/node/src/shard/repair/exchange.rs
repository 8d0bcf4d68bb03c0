//! The two ways in which streams, checkpoints and leaders get a peer's records.

use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::pull::{Pull, Reason};
use super::session::Session;
use super::steps::{Permit, Turn};
use super::{Env, Outcome};

#[derive(Debug)]
pub(super) enum Exchange {
    /// For a store without sequence numbers.
    Session(Session),
    Pull(Box<Pull>),
}

impl Exchange {
    pub(super) fn new(env: &Env<'_>, node: NodeId, partition: PartitionId, reason: Reason) -> Self {
        if env.cx.uses_cursors() {
            Self::Pull(Box::new(Pull::new(env, node, partition, reason)))
        } else {
            Self::Session(Session::new(env, node, partition, reason.purpose()))
        }
    }

    pub(super) fn node(&self) -> NodeId {
        match self {
            Self::Session(session) => session.node,
            Self::Pull(pull) => pull.node,
        }
    }

    /// Starts the next step; `None` once all is fetched.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Option<Turn> {
        match self {
            Self::Session(session) => session.start(env, permit).then_some(Turn::Started),
            Self::Pull(pull) => pull.advance(env, permit),
        }
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        match (self, outcome) {
            (Self::Pull(pull), outcome) => pull.done(env, outcome),
            (Self::Session(session), Outcome::Compared(Some(compared))) => {
                session.compared(compared);
            }
            (Self::Session(session), Outcome::Fetched(Some(fetched))) => session.fetched(fetched),
            (Self::Session(_), _) => {}
        }
    }
}
