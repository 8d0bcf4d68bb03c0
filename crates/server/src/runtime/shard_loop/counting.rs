//! Counts each client request once, on the thread of its connection: when it gets its reply, even
//! if its client has gone by then.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::{Operation, Outcome, RefusalKind};
use kvorum_node::{ClientRef, ClientResponse};
use kvorum_record::KeyspaceId;

use super::{SessionId, ShardLoop};
use crate::net::meter::Meter;
use crate::runtime::usage::{Client, Port, Recorder, Started};

pub(super) struct Counting {
    pub(super) recorder: Recorder,
    /// The requests that have had no reply yet.
    pub(super) in_flight: usize,
    /// The running requests of closed sessions, by session and request.
    orphans: BTreeMap<(u64, u64), (Started, Rc<Client>)>,
}

impl Counting {
    pub(super) fn new(recorder: Recorder) -> Self {
        Self { recorder, in_flight: 0, orphans: BTreeMap::new() }
    }

    pub(super) fn on_reply(
        &mut self,
        request: Option<Started>,
        response: &ClientResponse,
        refusal: Option<RefusalKind>,
        client: &Rc<Client>,
    ) {
        if let Some(request) = request {
            self.recorder.end(request, outcome(request.operation, response, refusal), client);
        }
    }

    /// Keeps a request until its reply arrives, although its session is closed.
    pub(super) fn adopt(&mut self, from: ClientRef, request: Started, client: &Rc<Client>) {
        self.orphans.insert((from.session, from.request), (request, Rc::clone(client)));
    }

    pub(super) fn on_orphan_reply(&mut self, to: ClientRef, response: &ClientResponse) {
        if let Some((request, client)) = self.orphans.remove(&(to.session, to.request)) {
            self.on_reply(Some(request), response, None, &client);
        }
    }
}

fn outcome(
    operation: Operation,
    response: &ClientResponse,
    refusal: Option<RefusalKind>,
) -> Outcome {
    match (response, refusal) {
        (
            _,
            Some(
                RefusalKind::Unauthenticated
                | RefusalKind::Protected
                | RefusalKind::PermissionDenied,
            ),
        ) => Outcome::Rejected,
        (ClientResponse::Failed(failure), _) => failure.kind.into(),
        // Only the result tells that the value was not a number.
        _ if matches!(operation, Operation::Increment | Operation::Update) => {
            response.clone().into_updated().map_or_else(|error| error.kind.into(), |_| Outcome::Ok)
        }
        _ => Outcome::Ok,
    }
}

impl ShardLoop {
    /// The meter for this thread's connections to a port.
    pub(crate) fn meter(&self, port: Port) -> Arc<Meter> {
        self.sessions.counting.recorder.meter(port)
    }

    pub(crate) fn keyspace_id(&self, name: &str) -> Option<KeyspaceId> {
        self.view().catalog.by_name(name).map(|keyspace| keyspace.id)
    }

    /// Notes commands that a front end has run as any number of uncounted requests. They are
    /// counted by the next [`Self::flush_counts`]. They may have waited for `delay` before `since`.
    pub(crate) fn count(
        &mut self,
        session: SessionId,
        (keyspace, since): (&str, Duration),
        delay: Duration,
        commands: impl Iterator<Item = (Operation, Outcome)>,
    ) {
        let at = self.arrival(since.saturating_sub(delay), since);
        if at < since {
            self.count_queueing(since.saturating_sub(at));
        }
        let (keyspace, client) = (self.keyspace_id(keyspace), self.sessions.client(session));
        for (operation, outcome) in commands {
            let request = Started { operation, keyspace, at };
            self.sessions.counting.recorder.end(request, outcome, &client);
        }
    }

    /// Counts requests that a front end has turned away before it reserved them.
    pub(crate) fn count_unstarted<'a>(
        &mut self,
        requests: impl IntoIterator<Item = (Operation, Option<&'a str>)>,
        outcome: Outcome,
    ) {
        /// Bounds the recorder's list.
        const PART: usize = 1024;
        let (at, client) = (self.clock().elapsed(), Rc::default());
        for (index, (operation, keyspace)) in (1..).zip(requests) {
            let keyspace = keyspace.and_then(|name| self.keyspace_id(name));
            let request = Started { operation, keyspace, at };
            self.sessions.counting.recorder.end(request, outcome, &client);
            if index % PART == 0 {
                self.flush_counts();
            }
        }
        self.flush_counts();
    }

    /// Publishes the counts of the requests that have ended. Every turn ends with this.
    pub(crate) fn flush_counts(&mut self) {
        let Counting { recorder, in_flight, .. } = &mut self.sessions.counting;
        recorder.set_in_flight(*in_flight);
        recorder.flush(|| self.shared.clock.elapsed(), &self.shard.view().catalog);
    }
}
