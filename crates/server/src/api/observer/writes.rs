//! The audit lines of keyspaces whose writes are recorded with their commands and keys: one line
//! for each key that a command may have changed.

use std::sync::{Arc, OnceLock};

use kvorum_frontend::{ApiRequest, KeyWrite, Outcome as Counted, Right};
use kvorum_node::ClientResponse;
use kvorum_node::strong::Step;

use super::meter::outcome_of;
use super::{Observer, Outcome, entry};
use crate::api::action::Action;
use crate::api::audit::{AuditLog, Class, Entry, Write};
use crate::api::identity::Caller;
use crate::api::request::action_of;
use crate::runtime::shard_loop::ReplyObserver;

const WRITE: Action<'static> = Action::new("write", Right::Write);

impl Observer {
    /// Records a write that a protocol has reported.
    pub(in crate::api) fn wrote(&self, caller: &Caller, write: KeyWrite<'_>) {
        let Some(log) = &self.audit else { return };
        let outcome = match write.outcome {
            Counted::Ok => Outcome::Applied,
            Counted::Invalid | Counted::Rejected | Counted::Overloaded => Outcome::Rejected,
            Counted::TimedOut | Counted::Indeterminate => Outcome::Indeterminate,
        };
        log.record(Class::Data, || Entry {
            write: Some(Box::new(Write::new(write.command, write.key))),
            ..entry(caller, WRITE.on_keyspace(write.keyspace), outcome.name())
        });
    }
}

/// A request whose keys the node can see. It writes its lines when it is dropped, because a request
/// goes on even if its client disconnects.
pub(super) struct AuditedWrites {
    log: Arc<AuditLog>,
    entry: Entry,
    is_transaction: bool,
    /// The writes of a transaction's branches. Any other request has only `then`.
    then: Vec<Write>,
    otherwise: Vec<Write>,
    ending: OnceLock<Ending>,
    /// What else has to be told of the reply.
    next: Option<Arc<dyn ReplyObserver>>,
}

struct Ending {
    outcome: Outcome,
    /// Whether the conditions of a transaction held, if that is known.
    succeeded: Option<bool>,
}

impl AuditedWrites {
    pub(super) fn new(
        log: Arc<AuditLog>,
        caller: &Caller,
        request: &ApiRequest,
        next: Option<Arc<dyn ReplyObserver>>,
    ) -> Self {
        let writes = |steps: &[Step]| -> Vec<Write> {
            let write = |step: &Step| Some(Write::new(step.write_name()?, Some(step.key())));
            steps.iter().filter_map(write).collect()
        };
        let transaction = request.operation.as_transaction();
        let then = match transaction {
            Some(transaction) => writes(&transaction.then),
            None => {
                let key = request.operation.key().map(|key| &key[..]);
                vec![Write::new(action_of(request).name, key)]
            }
        };
        let action = WRITE.on_keyspace(&request.keyspace);
        Self {
            log,
            entry: entry(caller, action, Outcome::Indeterminate.name()),
            is_transaction: transaction.is_some(),
            then,
            otherwise: transaction.map_or_default(|transaction| writes(&transaction.otherwise)),
            ending: OnceLock::new(),
            next,
        }
    }
}

impl ReplyObserver for AuditedWrites {
    fn on_reply(&self, response: &ClientResponse) {
        let mut ending =
            Ending { outcome: outcome_of(response, self.is_transaction), succeeded: None };
        if self.is_transaction
            && let Ok(transacted) = response.clone().into_transacted()
        {
            ending.succeeded = Some(transacted.succeeded);
        }
        let _ = self.ending.set(ending);
        if let Some(next) = &self.next {
            next.on_reply(response);
        }
    }
}

impl Drop for AuditedWrites {
    fn drop(&mut self) {
        let unknown = Ending { outcome: Outcome::Indeterminate, succeeded: None };
        let Ending { outcome, succeeded } = self.ending.take().unwrap_or(unknown);
        match succeeded {
            Some(true) => self.otherwise.clear(),
            Some(false) => self.then.clear(),
            None => {}
        }
        for write in self.then.drain(..).chain(self.otherwise.drain(..)) {
            let (outcome, write) = (outcome.name(), Some(Box::new(write)));
            self.log.record(Class::Data, || Entry { outcome, write, ..self.entry.clone() });
        }
    }
}
