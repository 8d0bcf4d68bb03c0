//! What a client may learn about the node that it is connected to, and do to its other connections.

use super::database::Database;
use super::observer::Outcome;
use super::{Action, Principal, Refusal, Right};

const MONITOR: Action<'static> = Action::new("info", Right::Monitor);
const CLOSE_ANY: Action<'static> = Action::new("client.kill", Right::Admin);

/// The present rights of a client whose credentials are still accepted.
#[derive(Clone)]
pub(crate) struct ServerAccess(Principal);

impl ServerAccess {
    pub(crate) fn of(principal: &Principal) -> Result<Self, Refusal> {
        let principal = principal.resolve_again();
        principal.authorize(Action::new("session", Right::Connect))?;
        Ok(Self(principal))
    }

    /// Looks the rights up again if the users may have changed, and returns whether it did.
    pub(crate) fn refresh(&mut self) -> bool {
        let is_stale = self.0.has_old_catalog();
        if is_stale {
            self.0 = self.0.resolve_again();
        }
        is_stale
    }

    /// A bit for each database that the client may read.
    pub(crate) fn readable_databases(&self) -> u16 {
        Database::all()
            .map(|database| u16::from(self.may_read(database)) << database.number())
            .sum()
    }

    /// Whether the client may see figures that describe the activity of others.
    pub(crate) fn may_monitor(&self) -> bool {
        self.0.may(MONITOR)
    }

    pub(crate) fn may_read(&self, database: Database) -> bool {
        self.0.may(database.action("get", Right::Read))
    }

    /// Whether the client may see and close a connection of `user`, which is `None` before a login.
    pub(crate) fn controls(&self, user: Option<&str>) -> bool {
        self.0.may(CLOSE_ANY) || user.is_some() && user == self.0.caller().user.as_deref()
    }

    /// Closes a connection of `user` if the client may, and returns whether it did. Closing that of
    /// another user is audited.
    pub(crate) fn close(&self, user: Option<&str>, close: impl FnOnce()) -> bool {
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
