//! Client requests, and their results.

use core::time::Duration;

use bytes::Bytes;
use kvorum_quorum::Level;
use kvorum_record::KeyspaceId;

use super::{Cluster, LOCKS};
use crate::shard::tests::bench;
use crate::shard::{ClientRef, ShardInput};
use crate::strong::{Condition, Expiry, KeyCommand, Update, Updated};
use crate::{Attempt, ClientOperation, ClientRequest, ClientResponse, RequestError};

pub(in super::super) const TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies a request.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Ticket(usize);

pub(in super::super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(in super::super) fn get(key: &str) -> ClientOperation {
    bench::get(key, Level::Quorum)
}

pub(in super::super) fn put(key: &str, value: &str) -> ClientOperation {
    bench::put(key, value, Level::Quorum)
}

pub(in super::super) fn delete(key: &str) -> ClientOperation {
    bench::delete(key, Level::Quorum)
}

pub(in super::super) fn update(key: &str, update: Update) -> ClientOperation {
    ClientOperation::update(bytes(key), update, None)
}

pub(in super::super) fn set_if(key: &str, condition: Condition, value: &str) -> ClientOperation {
    let (value, expiry) = (bytes(value), Expiry::Ttl(None));
    update(key, Update::Set { condition, value, expiry })
}

/// Adds 1.
pub(in super::super) fn increment(key: &str) -> ClientOperation {
    update(key, Update::Increment { amount: 1, expiry: Expiry::Ttl(None) })
}

/// Makes a write the first attempt with this id, or a retry after that many milliseconds.
pub(in super::super) fn attempt(
    mut write: ClientOperation,
    id: u64,
    retried_after_ms: Option<u64>,
) -> ClientOperation {
    let (ClientOperation::Put { attempt, .. }
    | ClientOperation::Delete { attempt, .. }
    | ClientOperation::Command(KeyCommand { attempt, .. })) = &mut write
    else {
        panic!("{write:?} is not a write")
    };
    *attempt = Some(Attempt { id, retried_after_ms, first_asked: None });
    write
}

/// The value in the response to a get.
#[track_caller]
pub(in super::super) fn text(response: &ClientResponse) -> Option<String> {
    bench::value(response).0.map(|value| String::from_utf8(value.to_vec()).unwrap())
}

/// The sum in the response to an increment.
#[track_caller]
pub(in super::super) fn sum(response: ClientResponse) -> i64 {
    str::from_utf8(&response.into_updated().unwrap().output).unwrap().parse().unwrap()
}

impl Cluster {
    /// Hands a node a request for `locks`. Nothing else happens until the cluster runs.
    pub(in super::super) fn ask(&mut self, node: u64, operation: ClientOperation) -> Ticket {
        self.ask_in(node, LOCKS, operation)
    }

    pub(in super::super) fn ask_in(
        &mut self,
        node: u64,
        keyspace: KeyspaceId,
        operation: ClientOperation,
    ) -> Ticket {
        let ticket = Ticket(self.replies.len());
        self.replies.push(None);
        let from = ClientRef { session: 0, request: ticket.0 as u64 };
        let mut request = ClientRequest::new(keyspace, TIMEOUT, operation);
        if let Some(anchor) = self.anchor.take() {
            anchor.attach(&mut request, &self.spec.view());
        }
        self.handle(node, ShardInput::Client { from, request });
        ticket
    }

    /// The response, if there is one yet.
    pub(in super::super) fn reply(&self, ticket: Ticket) -> Option<&ClientResponse> {
        self.replies[ticket.0].as_ref()
    }

    /// Runs until a request has its response.
    #[track_caller]
    pub(in super::super) fn finish(&mut self, ticket: Ticket) -> ClientResponse {
        self.run_until(TIMEOUT + bench::ms(100), |it| it.reply(ticket).is_some());
        self.reply(ticket).expect("a request ends by its deadline").clone()
    }

    #[track_caller]
    pub(in super::super) fn call(
        &mut self,
        node: u64,
        operation: ClientOperation,
    ) -> ClientResponse {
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
        update: ClientOperation,
    ) -> Result<Updated, RequestError> {
        self.call(node, update).into_updated()
    }
}
