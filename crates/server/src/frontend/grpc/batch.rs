//! Batch calls: many operations in one call, with one response message. Clients accept 4 MiB by
//! default, and an oversized message would lose all its results. Operations are therefore started
//! only while their results fit, and the rest are rejected individually.

use std::collections::VecDeque;

use kvorum_wire::v1;
use prost::Message as _;
use tokio::sync::Mutex;
use tonic::Status;
use v1::error::Kind;
use v1::request::Operation;
use v1::response::Result as Answer;

use super::call::Call;
use super::call_time::CallTime;
use super::session::PART;
use crate::api::Principal;
use crate::api::data::{self, SESSION_BYTES, Unread};

/// The maximum number of operations in one call.
const MAX_BATCH: usize = 1000;
/// The limit on the total size of the results. The rest of 4 MiB is reserved for rejections.
const ANSWERS_BYTES: usize = (4 << 20) - (256 << 10);
/// The maximum size of a write's result, which is an error with its message.
const WRITTEN_BYTES: usize = (2 << 10) + 64;

/// Batches of up to this many operations bypass the turnstile.
const FEW: usize = 16;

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

/// Executes a batch and returns one result per operation, in order. Also returns the guard that
/// accounts for the results until the client has read them.
pub(crate) async fn batch(
    operations: Vec<Operation>,
    time: CallTime,
    principal: &Principal,
    turnstile: &Turnstile,
) -> Result<(Vec<v1::Response>, Unread), Status> {
    let count = operations.len();
    if count > MAX_BATCH {
        return Err(Status::invalid_argument(format!(
            "a batch has at most {MAX_BATCH} operations, not {count}"
        )));
    }
    let pair_bytes = data::max_pair_bytes();
    let expected = |operation: &Operation| match operation {
        Operation::Get(_) => pair_bytes,
        _ => WRITTEN_BYTES,
    };
    // Limit concurrency as for a session, assuming that every operation has the maximum entry size.
    let at_once = (SESSION_BYTES / pair_bytes).max(1);
    let (mut answers, mut unread) = (Answers::default(), Unread::default());
    let mut begun = VecDeque::new();
    let mut waiting = operations.into_iter().peekable();
    // Number of operations that may still start in this turn.
    let mut part = if count <= FEW { FEW } else { 0 };
    loop {
        while begun.len() < at_once
            && let Some(operation) = waiting.next_if(|next| answers.begin(expected(next)))
        {
            if part == 0 {
                turnstile.pass().await;
                part = PART;
            }
            part -= 1;
            let bytes = expected(&operation);
            begun.push_back((bytes, Call::start(operation, time, principal)));
        }
        let Some((bytes, call)) = begun.pop_front() else { break };
        let (response, weight) = call.response().await;
        unread.add(weight);
        answers.add(bytes, response);
    }
    waiting.for_each(|_| answers.results.push(full()));
    let results = (0..).zip(answers.results);
    Ok((results.map(|(id, response)| v1::Response { id, ..response }).collect(), unread))
}

/// The results of a batch, and their size.
#[derive(Default)]
struct Answers {
    results: Vec<v1::Response>,
    bytes: usize,
    /// Bytes reserved for the results of in-flight operations.
    expected: usize,
}

impl Answers {
    /// Reserves `bytes` for a result, and returns whether the operation may start. The first one
    /// always may.
    fn begin(&mut self, bytes: usize) -> bool {
        let begins =
            self.bytes + self.expected == 0 || self.bytes + self.expected + bytes <= ANSWERS_BYTES;
        self.expected += if begins { bytes } else { 0 };
        begins
    }

    /// Adds a result and releases its reservation. A key with siblings may exceed the reservation.
    fn add(&mut self, expected: usize, response: v1::Response) {
        self.expected -= expected;
        let bytes = response.encoded_len();
        let has_room = self.bytes == 0 || self.bytes + bytes <= ANSWERS_BYTES;
        if has_room || !matches!(response.result, Some(Answer::Get(_))) {
            self.bytes += bytes;
            self.results.push(response);
        } else {
            self.results.push(full());
        }
    }
}

fn full() -> v1::Response {
    refusal(
        Kind::Overloaded,
        "the response to this batch is full; request this key in another batch",
    )
}

fn refusal(kind: Kind, message: &str) -> v1::Response {
    v1::Response {
        id: 0,
        result: Some(Answer::Error(v1::Error { kind: kind.into(), message: message.to_owned() })),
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
    fn as_many_begin_as_have_room_and_small_answers_make_room() {
        let mut answers = Answers::default();
        let pair = 1 << 20;
        assert_eq!((0..10).filter(|_| answers.begin(pair)).count(), 3);
        answers.add(pair, value(10));
        assert!(answers.begin(pair) && !answers.begin(pair));
        assert!(Answers::default().begin(ANSWERS_BYTES + 1), "the first operation always starts");
    }

    #[test]
    fn the_answers_together_fit_into_what_a_client_takes() {
        let mut answers = Answers::default();
        for _ in 0..MAX_BATCH {
            // Larger than its reservation.
            answers.expected += 10;
            answers.add(10, value(100_000));
        }
        let message = v1::BatchGetResponse { results: answers.results };
        assert!((3 << 20..4 << 20).contains(&message.encoded_len()), "{}", message.encoded_len());
        let is_value = |response: &&v1::Response| matches!(response.result, Some(Answer::Get(_)));
        assert_eq!(message.results.iter().filter(is_value).count(), ANSWERS_BYTES / 100_010);
    }
}
