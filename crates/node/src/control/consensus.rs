//! Consensus on the cluster state: the Paxos roles, and the sources of proposals.

pub(super) mod acceptor;
pub(super) mod bootstrap;
pub(super) mod changes;
pub(super) mod joining;
pub(super) mod layout_requests;
pub(super) mod maintenance;
pub(super) mod outcome;
pub(super) mod proposer;
pub(super) mod recovery;
pub(super) mod seed_names;
