//! The options of a verification.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use crate::Error;
use crate::driver::ChaosPlan;
use crate::target::{Backend, Target};

/// The parameters of a verification.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VerifyOptions {
    /// A Kvorum cluster, and a keyspace in mode `lww` or `strong`.
    pub target: Target,
    /// The write pattern.
    pub mode: Mode,
    /// How long to write. The final reads take up to 30 seconds more.
    pub duration: Duration,
    /// Number of clients, each with its own connection.
    pub clients: NonZeroUsize,
    /// Seed for the clients' choices.
    pub seed: u64,
    /// Faults to inject.
    pub chaos: Option<ChaosPlan>,
    /// Whether SIGINT and SIGTERM end the test early. The handlers stay installed afterwards.
    pub handle_signals: bool,
    /// File for the history of all operations.
    pub history: Option<PathBuf>,
}

impl VerifyOptions {
    /// Eight clients in register mode for 30 seconds.
    pub fn new(target: Target) -> VerifyOptions {
        VerifyOptions {
            target,
            mode: Mode::Register,
            duration: Duration::from_secs(30),
            clients: NonZeroUsize::new(8).expect("8 is not zero"),
            seed: 1,
            chaos: None,
            handle_signals: false,
            history: None,
        }
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        if self.target.backend != Backend::Kvorum {
            let name = self.target.backend.name();
            return Err(Error::Invalid(format!("cannot verify {name}: only Kvorum is supported")));
        }
        if self.history.is_some() && self.mode.has_transactions() {
            let mode = self.mode.name();
            return Err(Error::Invalid(format!("--record does not support --mode {mode}")));
        }
        self.target.validate()
    }
}

/// The write pattern of a verification. In a strong keyspace, several clients write each key,
/// except in a set. `Transfer`, `Append` and `Feed` need one with a placement other than `key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Mode {
    /// Each client overwrites its own key, and reads the keys of all clients.
    Register,
    /// Each write adds a new key, and all keys must exist at the end.
    Set,
    /// Each client counts in its own key, and a read sums all keys. In a strong keyspace, clients
    /// increment shared counters.
    Counter,
    /// Clients compare-and-set, write and delete shared keys. Needs a strong keyspace.
    Cas,
    /// Clients transfer money between accounts, and audit the total.
    Transfer,
    /// Transactions read lists and append to them, and must be strictly serializable.
    Append,
    /// Watchers must receive every transaction once, whole and in order.
    Feed,
}

impl Mode {
    pub(super) fn name(self) -> &'static str {
        match self {
            Mode::Register => "register",
            Mode::Set => "set",
            Mode::Counter => "counter",
            Mode::Cas => "cas",
            Mode::Transfer => "transfer",
            Mode::Append => "append",
            Mode::Feed => "feed",
        }
    }

    pub(super) fn has_transactions(self) -> bool {
        matches!(self, Mode::Transfer | Mode::Append | Mode::Feed)
    }

    /// What the mode checks in a strong keyspace, and the description of a clean result.
    pub(super) fn guarantee(self) -> [&'static str; 2] {
        match self {
            Mode::Transfer => ["the bank's invariants", "right totals and no negative balance"],
            Mode::Append => ["strict serializability", "strictly serializable"],
            Mode::Feed => ["the feed's guarantees", "ordered, gapless, and equal to the store"],
            _ => ["linearizability", "linearizable"],
        }
    }
}
