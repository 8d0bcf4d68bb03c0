//! Client requests, and their results.

use core::time::Duration;

use bytes::Bytes;
use kvorum_quorum::Level;

use super::{Cluster, LOCKS};
use crate::shard::tests::bench;
use crate::shard::{ClientRef, Input};
use crate::strong::{Condition, Expiry, Update, Updated};
use crate::{Attempt, Failure, KeyspaceId, Operation, Request, Response};

pub(in super::super) const TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies a request.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Ticket(usize);

pub(in super::super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(in super::super) fn get(key: &str) -> Operation {
    bench::get(key, Level::Quorum)
}

pub(in super::super) fn put(key: &str, value: &str) -> Operation {
    bench::put(key, value, Level::Quorum)
}

pub(in super::super) fn delete(key: &str) -> Operation {
    bench::delete(key, Level::Quorum)
}

pub(in super::super) fn set_if(key: &str, condition: Condition, value: &str) -> Operation {
    let (value, expiry) = (bytes(value), Expiry::Ttl(None));
    Update::Set { condition, value, expiry }.into_operation(bytes(key), None)
}

/// Adds 1.
pub(in super::super) fn increment(key: &str) -> Operation {
    Update::Increment { amount: 1, expiry: Expiry::Ttl(None) }.into_operation(bytes(key), None)
}

/// Makes a write the first attempt with this id, or a retry after that many milliseconds.
pub(in super::super) fn attempt(
    mut write: Operation,
    id: u64,
    retried_after_ms: Option<u64>,
) -> Operation {
    let (Operation::Put { attempt, .. } | Operation::Delete { attempt, .. }) = &mut write else {
        panic!("{write:?} is not a write")
    };
    *attempt = Some(Attempt { id, retried_after_ms, first_asked: None });
    write
}

/// The value in the response to a get.
#[track_caller]
pub(in super::super) fn text(response: &Response) -> Option<String> {
    bench::value(response).0.map(|value| String::from_utf8(value.to_vec()).unwrap())
}

/// The sum in the response to an increment.
#[track_caller]
pub(in super::super) fn sum(response: Response) -> i64 {
    str::from_utf8(&Updated::from_response(response).unwrap().output).unwrap().parse().unwrap()
}

impl Cluster {
    /// Hands a node a request for `locks`. Nothing else happens until the cluster runs.
    pub(in super::super) fn ask(&mut self, node: u64, operation: Operation) -> Ticket {
        self.ask_in(node, LOCKS, operation)
    }

    pub(in super::super) fn ask_in(
        &mut self,
        node: u64,
        keyspace: KeyspaceId,
        operation: Operation,
    ) -> Ticket {
        let ticket = Ticket(self.replies.len());
        self.replies.push(None);
        let from = ClientRef { session: 0, request: ticket.0 as u64 };
        let request = Request { keyspace, timeout: TIMEOUT, operation };
        self.handle(node, Input::Client { from, request });
        ticket
    }

    /// The response, if there is one yet.
    pub(in super::super) fn reply(&self, ticket: Ticket) -> Option<&Response> {
        self.replies[ticket.0].as_ref()
    }

    /// Runs until a request has its response.
    #[track_caller]
    pub(in super::super) fn finish(&mut self, ticket: Ticket) -> Response {
        self.run_until(TIMEOUT + bench::ms(100), |it| it.reply(ticket).is_some());
        self.reply(ticket).expect("a request ends by its deadline").clone()
    }

    #[track_caller]
    pub(in super::super) fn call(&mut self, node: u64, operation: Operation) -> Response {
        let ticket = self.ask(node, operation);
        self.finish(ticket)
    }

    #[track_caller]
    pub(in super::super) fn get(&mut self, node: u64, key: &str) -> Option<String> {
        text(&self.call(node, get(key)))
    }

    /// Writes a value, and returns its version.
    #[track_caller]
    pub(in super::super) fn put(&mut self, node: u64, key: &str, value: &str) -> u64 {
        bench::written(&self.call(node, put(key, value))).0.time.to_bits()
    }

    #[track_caller]
    pub(in super::super) fn update(
        &mut self,
        node: u64,
        update: Operation,
    ) -> Result<Updated, Failure> {
        Updated::from_response(self.call(node, update))
    }
}
