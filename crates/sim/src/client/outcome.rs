//! Converts responses into history outcomes.

use kvorum_cluster::Mode;
use kvorum_history::{OpId, Outcome, Version};
use kvorum_node::{ClientResponse, FailureKind, Replicas, RequestError};
use kvorum_record::{ActorId, Record};

use crate::workload::operation_of;
use kvorum_vclock::{Dot, Timestamp};

/// The outcome of a read that returned `record`, and its version in a last-writer-wins keyspace.
pub(super) fn outcome_of(
    record: Option<&Record>,
    as_of_ms: u64,
    mode: Mode,
) -> (Outcome, Option<Version>) {
    let Some(record) = record else { return (Outcome::Read(Vec::new()), None) };
    let puts =
        record.live_versions(as_of_ms).map(|version| operation_of(&version.value?).map(OpId));
    let outcome = puts.collect::<Option<Vec<_>>>().map_or(Outcome::ReadUnknown, Outcome::Read);
    (outcome, (mode == Mode::Lww).then(|| version_of(record.dot())))
}

/// `wanted` is the number of replicas that the consistency level requires.
pub(super) fn outcome_of_read(
    response: &ClientResponse,
    wanted: u8,
    mode: Mode,
) -> (Outcome, Option<Version>) {
    match response {
        ClientResponse::Value { record, as_of_ms, replicas, .. } => {
            check_replicas(*replicas, wanted);
            outcome_of(record.as_ref(), *as_of_ms, mode)
        }
        ClientResponse::Failed(_) => (Outcome::Failed, None),
        other => panic!("unexpected response to a get: {other:?}"),
    }
}

pub(super) fn outcome_of_write(response: &ClientResponse, wanted: u8) -> Outcome {
    match response {
        ClientResponse::Written { dot, replicas, .. } => {
            check_replicas(*replicas, wanted);
            Outcome::Written { version: Some(version_of(*dot)) }
        }
        ClientResponse::Failed(failure) => match failure.kind {
            FailureKind::Invalid
            | FailureKind::Precondition
            | FailureKind::Rejected
            | FailureKind::Overloaded => Outcome::Rejected,
            FailureKind::Indeterminate | FailureKind::TimedOut | FailureKind::DataLoss => {
                Outcome::Indeterminate
            }
        },
        other => panic!("unexpected response to a write: {other:?}"),
    }
}

/// Orders versions like records: by timestamp, then by actor.
fn version_of(dot: Dot<ActorId>) -> Version {
    Version(u128::from(dot.time.to_bits()) << 64 | u128::from(dot.actor.0))
}

/// Whether `record` contains or supersedes `version`.
pub(crate) fn knows(record: &Record, version: Version) -> bool {
    let (time, actor) = (Timestamp::from_bits((version.0 >> 64) as u64), ActorId(version.0 as u64));
    if record.is_causal() {
        record.context().get(&actor.0) >= time
    } else {
        record.dot() >= Dot { time, actor }
    }
}

pub(super) fn check_replicas(replicas: Replicas, wanted: u8) {
    assert!(
        replicas.wanted >= wanted && replicas.answered >= replicas.wanted,
        "an operation that requires {wanted} replicas succeeded with {replicas:?}"
    );
}

/// The result of connecting to a host without a running process.
pub(crate) fn refused() -> ClientResponse {
    ClientResponse::Failed(RequestError::new(FailureKind::Rejected, "the connection was refused"))
}
