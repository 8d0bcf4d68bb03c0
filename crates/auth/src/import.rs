//! Importing users from another cluster, or from an earlier time. An import is planned first, and
//! is applied only where that plan still holds, so what it reports is what it did.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::{Pattern, Security, SecurityError, User};

/// What an import does to each exported user. It never removes a user, and never changes
/// [`ANONYMOUS`](crate::ANONYMOUS), the caller's own user or the TLS requirements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    exported: Arc<Security>,
    replaces: bool,
    caller: Option<Arc<str>>,
    plan: Plan,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Plan {
    added: Vec<Arc<str>>,
    replaced: Vec<Arc<str>>,
    kept: Vec<Arc<str>>,
    audited: Vec<Pattern>,
}

impl Import {
    /// Plans to add the users and audited keyspaces of `exported` to `current`. If `replaces` is
    /// set, existing users other than `caller` get the exported rights, limits and tokens.
    #[must_use]
    pub fn plan(
        exported: Arc<Security>,
        current: &Security,
        replaces: bool,
        caller: Option<Arc<str>>,
    ) -> Self {
        let unplanned = Self { exported, replaces, caller, plan: Plan::default() };
        Self { plan: unplanned.plan_for(current), ..unplanned }
    }

    /// The users that do not exist yet. This and the other lists are sorted.
    #[must_use]
    pub fn added(&self) -> &[Arc<str>] {
        &self.plan.added
    }

    /// The users whose rights, limits or tokens are replaced.
    #[must_use]
    pub fn replaced(&self) -> &[Arc<str>] {
        &self.plan.replaced
    }

    /// The exported users that exist and are left alone.
    #[must_use]
    pub fn kept(&self) -> &[Arc<str>] {
        &self.plan.kept
    }

    /// The keyspace patterns that are not audited yet.
    #[must_use]
    pub fn audited(&self) -> &[Pattern] {
        &self.plan.audited
    }

    /// The counts, followed by the names, so that a log that shortens it keeps the counts.
    pub(crate) fn subject(&self) -> String {
        let Plan { added, replaced, audited, .. } = &self.plan;
        let names: Vec<&str> = added.iter().chain(replaced).map(|name| &**name).collect();
        let (added, replaced, audited) = (added.len(), replaced.len(), audited.len());
        let counts = format!("{added} added, {replaced} replaced, {audited} audited");
        if names.is_empty() { counts } else { format!("{counts}: {}", names.join(", ")) }
    }

    /// The users to store in `current`.
    pub(crate) fn users(&self, current: &Security) -> Result<Vec<Arc<User>>, SecurityError> {
        if self.plan_for(current) != self.plan {
            return Err(SecurityError::Outdated);
        }
        let stored: BTreeSet<_> = self.added().iter().chain(self.replaced()).collect();
        Ok(self.exported.users().filter(|user| stored.contains(user.name())).cloned().collect())
    }

    fn plan_for(&self, current: &Security) -> Plan {
        let mut plan = Plan::default();
        for user in self.exported.users().filter(|user| !user.is_anonymous()) {
            let is_replaceable = self.replaces && self.caller.as_ref() != Some(user.name());
            let list = match current.user(user.name()) {
                None => &mut plan.added,
                Some(existing) if is_replaceable && existing != user => &mut plan.replaced,
                Some(_) => &mut plan.kept,
            };
            list.push(Arc::clone(user.name()));
        }
        let is_new = |new: &&Pattern| !current.policy().audited().iter().any(|it| it.covers(new));
        plan.audited = self.exported.policy().audited().iter().filter(is_new).cloned().collect();
        plan
    }
}
