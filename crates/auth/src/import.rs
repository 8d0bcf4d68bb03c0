//! Importing users from another cluster, or from an earlier time. An import is planned first, and
//! is applied only where that plan still holds, so what it reports is what it did.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::{Pattern, Security, SecurityError, User};

/// What an import does to each exported user, and to the policy. It never removes a user, changes
/// the caller's named user, makes [`ANONYMOUS`](crate::ANONYMOUS) an admin, or lifts a requirement.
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
    audited_writes: Vec<Pattern>,
    restores_anonymous: bool,
    requires_tls: bool,
}

impl Import {
    /// Plans to add the users and the policy of `exported` to `current`. If `replaces` is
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

    /// The keyspace patterns whose writes are not audited with their keys yet.
    #[must_use]
    pub fn audited_writes(&self) -> &[Pattern] {
        &self.plan.audited_writes
    }

    /// Whether [`ANONYMOUS`](crate::ANONYMOUS) gets its exported rights and limits.
    #[must_use]
    pub fn restores_anonymous(&self) -> bool {
        self.plan.restores_anonymous
    }

    /// Whether clients start to need TLS. That is planned only where nodes require TLS of each
    /// other, as [`Change::Require`](crate::Change::Require) demands.
    #[must_use]
    pub fn requires_tls(&self) -> bool {
        self.plan.requires_tls
    }

    /// The counts, followed by the names, so that a log that shortens it keeps the counts.
    pub(crate) fn subject(&self) -> String {
        let Plan { added, replaced, audited, restores_anonymous, requires_tls, .. } = &self.plan;
        let names: Vec<&str> = added.iter().chain(replaced).map(|name| &**name).collect();
        let (added, replaced, audited) = (added.len(), replaced.len(), audited.len());
        let audited = audited + self.plan.audited_writes.len();
        let mut counts = format!("{added} added, {replaced} replaced, {audited} audited");
        if *restores_anonymous {
            counts += ", anonymous restored";
        }
        if *requires_tls {
            counts += ", tls required";
        }
        if names.is_empty() { counts } else { format!("{counts}: {}", names.join(", ")) }
    }

    /// The users to store in `current`.
    pub(crate) fn users(&self, current: &Security) -> Result<Vec<Arc<User>>, SecurityError> {
        if self.plan_for(current) != self.plan {
            return Err(SecurityError::Outdated);
        }
        let mut stored: BTreeSet<_> = self.added().iter().chain(self.replaced()).collect();
        if self.restores_anonymous() {
            stored.insert(self.exported.anonymous().name());
        }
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
        for pattern in self.exported.policy().audited_writes() {
            if !current.policy().audited_writes().iter().any(|known| known.covers(pattern)) {
                plan.audited_writes.push(pattern.clone());
            }
        }
        plan.restores_anonymous = self.should_restore_anonymous(current);
        plan.requires_tls = self.exported.policy().clients_need_tls()
            && current.policy().peers_need_tls()
            && !current.policy().clients_need_tls();
        plan
    }

    fn should_restore_anonymous(&self, current: &Security) -> bool {
        let exported = self.exported.anonymous();
        // An export from before the cluster was secured must not open it again.
        if exported.rights().is_admin() || exported == current.anonymous() {
            return false;
        }
        // Like any user, `anonymous` keeps rights that an operator has chosen, unless it is
        // replaced. Those that a cluster starts with, open or closed, are nobody's choice.
        let has_initial_rights =
            current.anonymous().rights().is_admin() || current.users().count() == 1;
        has_initial_rights || self.replaces
    }
}
