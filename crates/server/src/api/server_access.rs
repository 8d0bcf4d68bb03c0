//! What a client may learn about the node that it is connected to, and do to its other connections.

use std::sync::Arc;

use kvorum_frontend::{Refusal, Right, Rights};

use super::observer::Outcome;
use super::{Action, Principal};

const MONITOR: Action<'static> = Action::new("info", Right::Monitor);
const CLOSE_ANY: Action<'static> = Action::new("client.kill", Right::Admin);

/// The present rights of a client whose credentials are still accepted.
pub(crate) struct ServerAccess(Principal);

impl ServerAccess {
    pub(crate) fn of(principal: &Principal) -> Result<Self, Refusal> {
        let principal = principal.resolve_again();
        principal.authorize(Action::new("session", Right::Connect))?;
        Ok(Self(principal))
    }
}

impl Rights for ServerAccess {
    fn refreshed(&self) -> Option<Arc<dyn Rights>> {
        if !self.0.has_old_catalog() {
            return None;
        }
        Some(Arc::new(Self(self.0.resolve_again())))
    }

    fn may_monitor(&self) -> bool {
        self.0.may(MONITOR)
    }

    fn may_read(&self, keyspace: &str) -> bool {
        self.0.may(Action::new("get", Right::Read).on_keyspace(keyspace))
    }

    fn may_write(&self, keyspace: &str) -> bool {
        self.0.may(Action::new("update", Right::Write).on_keyspace(keyspace))
    }

    fn controls(&self, user: Option<&str>) -> bool {
        self.0.may(CLOSE_ANY) || user.is_some() && user == self.0.caller().user.as_deref()
    }

    fn close(&self, user: Option<&str>, close: &dyn Fn()) -> bool {
        if !self.controls(user) {
            return false;
        }
        close();
        let caller = self.0.caller();
        if let Some(other) = user.filter(|_| user != caller.user.as_deref()) {
            self.0.gate().observer.administered(caller, CLOSE_ANY.on(other), Outcome::Applied);
        }
        true
    }
}
