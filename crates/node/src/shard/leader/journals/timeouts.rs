//! Builds the error for a command that has timed out in its leader's queue, naming the cause.

use kvorum_journal::Wait;
use kvorum_record::StoredKey;

use super::Env;
use crate::{FailureKind, RequestError};

/// The error for a queued command that has had no effect.
pub(in crate::shard::leader) fn timed_out(env: &Env<'_>, key: &StoredKey) -> RequestError {
    let opened = env.state.journals.open.get(&(key.partition(), key.keyspace()));
    let name = env.cx.my_name();
    let waited_for = match opened.map(|opened| opened.journal.waits_for()) {
        None => "behind earlier operations on that key, which wait for a quorum".to_owned(),
        Some(Wait::Recovery) => format!("while {name}, the new leader, was replaying the journal"),
        Some(Wait::Quorum) => {
            format!("on {name} behind earlier commands, which wait for a majority of the replicas")
        }
        Some(Wait::Load) => format!("while {name} was reading this or an earlier command's values"),
        Some(Wait::Flush) => {
            format!("while {name} was flushing earlier writes; check the replicas' disks")
        }
        Some(Wait::Eviction) => format!("while {name} was evicting keys to make room for writes"),
        Some(Wait::Lock) => format!(
            "on {name} for a lock, whose transaction is led by the journal of another range; see \
             `kvctl status` for nodes that are down"
        ),
        Some(Wait::OtherJournal) => {
            format!("while {name} was waiting for the keys of other ranges")
        }
        Some(_) => format!("while {name} was running this or an earlier slow command"),
    };
    RequestError::new(FailureKind::Rejected, format!("timed out {waited_for}. Try again"))
}
