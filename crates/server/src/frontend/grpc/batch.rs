//! Batch calls: many operations in one call, with one response message. Clients accept 4 MiB by
//! default, and an oversized message would lose all its results. Operations are therefore started
//! only while their results fit, and the rest are rejected individually.

use std::collections::VecDeque;

use kvorum_cluster::DEFAULT_PAIR_BYTES;
use kvorum_frontend::Outcome;
use kvorum_frontend::memory::{Charge, Download, Upload};
use kvorum_wire::v1;
use prost::Message as _;
use tokio::sync::Mutex;
use tonic::Status;
use v1::error::Kind;
use v1::request::Operation;
use v1::response::Result as Answer;

use super::call::Call;
use super::call_time::CallTime;
use super::convert;
use super::session::PART;
use crate::api::Principal;
use crate::api::data;

/// The maximum number of operations in one call.
const MAX_BATCH: usize = 1000;
/// The limit on the total size of the results. The rest of 4 MiB is reserved for rejections.
const MAX_RESULTS_BYTES: usize = (4 << 20) - (256 << 10);
/// The maximum size of a write's result, which is an error with its message.
const WRITE_RESULT_BYTES: usize = (2 << 10) + 64;

/// Batches of up to this many operations bypass the turnstile.
const SMALL_BATCH: usize = 16;

/// Lets one batch on a thread start a part, then yields to other tasks before the next batch. A
/// hundred batches thus delay other requests no more than one does.
#[derive(Debug, Default)]
pub(crate) struct Turnstile(Mutex<()>);

impl Turnstile {
    async fn pass(&self) {
        let _alone = self.0.lock().await;
        tokio::task::yield_now().await;
    }
}

/// The operations of a batch that have not started. Those that never do are counted when the batch
/// ends, which it also does if its client goes away.
struct Waiting {
    operations: VecDeque<Operation>,
    outcome: Outcome,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let label = |it| (convert::kind_of(it).into(), Some(convert::keyspace_of(it)));
        if !self.operations.is_empty() {
            data::count_unstarted(self.operations.iter().map(label), self.outcome);
        }
    }
}

/// Executes a batch and returns one result per operation, in order. Also returns the guard that
/// accounts for the results until the client has read them.
pub(crate) async fn batch(
    operations: Vec<Operation>,
    time: CallTime,
    mut principal: Principal,
    turnstile: &Turnstile,
) -> Result<(Vec<v1::Response>, Option<Download>), Status> {
    let count = operations.len();
    let mut waiting = Waiting { operations: operations.into(), outcome: Outcome::Rejected };
    if count > MAX_BATCH {
        waiting.outcome = Outcome::Invalid;
        return Err(Status::invalid_argument(format!(
            "a batch has at most {MAX_BATCH} operations, not {count}"
        )));
    }
    let _decoded = Charge::new(&data::allowance(), count * Upload::OPERATION_BYTES);
    let mut collected = Results::default();
    let mut unread: Option<Download> = None;
    let mut in_flight = VecDeque::new();
    // Number of operations that may still start in this turn.
    let mut part = if count <= SMALL_BATCH { SMALL_BATCH } else { 0 };
    loop {
        while let Some(bytes) =
            waiting.operations.front().map(|next| collected.expected_bytes(next, &principal))
            && collected.try_reserve(bytes)
        {
            if part == 0 {
                turnstile.pass().await;
                part = PART;
            }
            part -= 1;
            let Some(operation) = waiting.operations.pop_front() else { break };
            in_flight.push_back((bytes, Call::start(operation, time, &mut principal)));
        }
        let Some((bytes, call)) = in_flight.pop_front() else { break };
        let (response, more) = call.response().await;
        match (&mut unread, more) {
            (Some(unread), Some(more)) => unread.set(unread.bytes() + more.bytes()),
            (None, more) => unread = more,
            (Some(_), None) => {}
        }
        collected.add(bytes, response);
    }
    waiting.outcome = Outcome::Overloaded;
    collected.results.resize_with(count, full);
    let results = (0..).zip(collected.results);
    Ok((results.map(|(id, response)| v1::Response { id, ..response }).collect(), unread))
}

/// The results of a batch, and their size.
#[derive(Default)]
struct Results {
    results: Vec<v1::Response>,
    bytes: usize,
    /// Bytes reserved for the results of in-flight operations.
    expected: usize,
    /// The size of the largest result of a get so far.
    largest_get: Option<usize>,
}

impl Results {
    /// The size to reserve for a result. Gets start at their keyspace's limit and then follow the
    /// actual results, so that a high limit does not slow down a batch of small entries.
    fn expected_bytes(&self, operation: &Operation, principal: &Principal) -> usize {
        let Operation::Get(get) = operation else { return WRITE_RESULT_BYTES };
        let seen = self.largest_get.map_or(usize::MAX, |it| it.max(DEFAULT_PAIR_BYTES as usize));
        data::max_pair_bytes(principal, &get.keyspace).min(seen)
    }

    /// Reserves `bytes` for a result, and returns whether the operation may start. The first one
    /// always may.
    fn try_reserve(&mut self, bytes: usize) -> bool {
        let fits = self.bytes + self.expected == 0
            || self.bytes + self.expected + bytes <= MAX_RESULTS_BYTES;
        self.expected += if fits { bytes } else { 0 };
        fits
    }

    /// Adds a result and releases its reservation. A key with siblings may exceed the reservation.
    fn add(&mut self, expected: usize, response: v1::Response) {
        self.expected -= expected;
        let bytes = response.encoded_len();
        if matches!(response.result, Some(Answer::Get(_))) {
            self.largest_get = self.largest_get.max(Some(bytes));
        }
        let is_within_limit = self.bytes == 0 || self.bytes + bytes <= MAX_RESULTS_BYTES;
        if is_within_limit || !matches!(response.result, Some(Answer::Get(_))) {
            self.bytes += bytes;
            self.results.push(response);
        } else {
            self.results.push(full());
        }
    }
}

fn full() -> v1::Response {
    rejection(
        Kind::Overloaded,
        "the response to this batch is full; request this key in another batch",
    )
}

fn rejection(kind: Kind, message: &str) -> v1::Response {
    v1::Response {
        id: 0,
        result: Some(Answer::Error(v1::Error {
            kind: kind.into(),
            message: message.to_owned(),
            ..Default::default()
        })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(bytes: usize) -> v1::Response {
        let versions = vec![v1::Version { value: vec![0; bytes].into(), ..Default::default() }];
        v1::Response {
            id: 0,
            result: Some(Answer::Get(v1::GetResponse { versions, ..Default::default() })),
        }
    }

    #[test]
    fn operations_start_while_their_results_fit() {
        let mut collected = Results::default();
        let pair = 1 << 20;
        assert_eq!((0..10).filter(|_| collected.try_reserve(pair)).count(), 3);
        collected.add(pair, value(10));
        assert!(collected.try_reserve(pair) && !collected.try_reserve(pair));
        assert!(
            Results::default().try_reserve(MAX_RESULTS_BYTES + 1),
            "the first operation always starts"
        );
    }

    #[test]
    fn results_fit_the_default_client_message_limit() {
        let mut collected = Results::default();
        for _ in 0..MAX_BATCH {
            // Larger than its reservation.
            collected.expected += 10;
            collected.add(10, value(100_000));
        }
        let message = v1::BatchGetResponse { results: collected.results };
        assert!((3 << 20..4 << 20).contains(&message.encoded_len()), "{}", message.encoded_len());
        let is_value = |response: &&v1::Response| matches!(response.result, Some(Answer::Get(_)));
        assert_eq!(message.results.iter().filter(is_value).count(), MAX_RESULTS_BYTES / 100_010);
    }
}
