//! The budgets of the users who have rate limits. All connections of a user share one.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, PoisonError, RwLock};

use kvorum_auth::rate::Limiter;
use kvorum_auth::{Security, User};
use kvorum_node::ClientResponse;

use crate::host::clock::Clock;
use crate::runtime::shard_loop::ReplyObserver;

pub(super) struct Allowance {
    pub(super) limiter: Limiter,
    /// The last second, in Unix time, for which a refusal was written to the audit log.
    pub(super) audited_second: AtomicU64,
    clock: Clock,
}

impl ReplyObserver for Allowance {
    fn on_reply(&self, response: &ClientResponse) {
        let bytes = match (response.record(), response) {
            (Some(record), _) => record.as_bytes().len(),
            (None, ClientResponse::Page { rows, .. }) => {
                rows.iter().map(|(key, record)| key.len() + record.as_bytes().len()).sum()
            }
            (None, ClientResponse::Outcome(outcome)) => outcome.output_bytes(),
            _ => return,
        };
        self.limiter.charge_bytes(bytes as u64, self.clock.elapsed());
    }
}

/// A user's name and limits. New limits start a new budget, and threads that learn of them at
/// different times do not replace each other's.
type Key = (Arc<str>, Option<u64>, Option<u64>);

#[derive(Default)]
pub(super) struct Allowances(RwLock<BTreeMap<Key, Arc<Allowance>>>);

impl Allowances {
    /// Returns `None`, without taking the lock, for a user who has no limits.
    pub(super) fn of(
        &self,
        user: &User,
        security: &Security,
        clock: Clock,
    ) -> Option<Arc<Allowance>> {
        if user.limits().is_unlimited() {
            return None;
        }
        let key = key_of(user);
        if let Some(known) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
            return Some(Arc::clone(known));
        }
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|key, allowance| {
            Arc::strong_count(allowance) > 1
                || security.user(&key.0).is_some_and(|user| key_of(user) == *key)
        });
        let limiter = Limiter::new(user.limits());
        let new = Allowance { limiter, audited_second: AtomicU64::new(0), clock };
        Some(Arc::clone(all.entry(key).or_insert(Arc::new(new))))
    }
}

fn key_of(user: &User) -> Key {
    let limits = user.limits();
    (Arc::clone(user.name()), limits.requests_per_second(), limits.bytes_per_second())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvorum_auth::{ANONYMOUS, Change, Circumstances};

    use super::*;

    fn limited_to(requests: u64) -> Security {
        let change = Change::SetLimits {
            name: ANONYMOUS.into(),
            requests_per_second: Some(requests),
            bytes_per_second: None,
        };
        Security::default().apply(&change, Circumstances::new(0, true)).unwrap()
    }

    #[test]
    fn a_budget_outlives_its_connections_but_not_its_limits() {
        let allowances = Allowances::default();
        let of =
            |security: &Security| allowances.of(security.anonymous(), security, Clock::start());
        let admits = |security| of(&security).unwrap().limiter.admit(0, Duration::ZERO).is_ok();
        assert!(of(&Security::default()).is_none());
        assert!(admits(limited_to(1)));
        assert!(!admits(limited_to(1)), "reconnecting gains nothing");
        assert!((2..100).all(|requests| admits(limited_to(requests))));
        assert_eq!(allowances.0.read().unwrap().len(), 1);
    }
}
