//! What the clients saw, and the rules that it must obey.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// An acknowledged increment by 1.
#[derive(Debug, Clone, Copy)]
pub(super) struct Increment {
    pub(super) value: i64,
    pub(super) version: u64,
    pub(super) started: Instant,
    pub(super) ended: Instant,
}

/// A period in which a client could rely on the lock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tenure {
    pub(super) token: u64,
    pub(super) acquired: Instant,
    /// When the client began to release the lock, or its validity ended.
    pub(super) ended: Instant,
}

#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) increments: Vec<Increment>,
    pub(super) tenures: Vec<Tenure>,
    /// How often increments failed with each message, without its numbers.
    pub(super) errors: BTreeMap<String, usize>,
    indeterminate: usize,
    rejected: usize,
}

impl Outcomes {
    pub(super) fn fail(&mut self, error: &kvorum_client::Error, is_indeterminate: bool) {
        *if is_indeterminate { &mut self.indeterminate } else { &mut self.rejected } += 1;
        *self.errors.entry(error.to_string().replace(char::is_numeric, "")).or_default() += 1;
    }

    /// Checks the outcomes against each other and the final `count`.
    pub(super) fn check(&mut self, count: i64) -> Result<(), String> {
        let require = |holds: bool, rule: &str, evidence: &dyn fmt::Debug| {
            if holds { Ok(()) } else { Err(format!("{rule}: {evidence:?}")) }
        };
        let acknowledged = self.increments.len() as i64;
        let possible = acknowledged..=acknowledged + self.indeterminate as i64;
        require(possible.contains(&count), "the count is wrong", &(count, &possible))?;

        self.increments.sort_by_key(|increment| increment.value);
        for (index, it) in self.increments.iter().enumerate() {
            require((1..=count).contains(&it.value), "a number is out of range", it)?;
            if let Some(next) = self.increments.get(index + 1) {
                require(it.value < next.value, "a number was returned twice", &(it, next))?;
                require(it.version < next.version, "versions do not rise", &(it, next))?;
            }
        }
        let mut latest_start = None;
        for it in &self.increments {
            latest_start = latest_start.max(Some(it.started));
            require(latest_start <= Some(it.ended), "a later increment got a lower number", it)?;
        }

        self.tenures.sort_by_key(|tenure| tenure.token);
        let mut latest_end = None;
        for (index, it) in self.tenures.iter().enumerate() {
            let next = self.tenures.get(index + 1);
            require(next.is_none_or(|next| it.token < next.token), "a token was shared", it)?;
            require(latest_end <= Some(it.acquired), "a lower token was held later", it)?;
            latest_end = latest_end.max(Some(it.ended));
        }
        Ok(())
    }
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { increments, tenures, indeterminate, rejected, .. } = self;
        let (acknowledged, tenures) = (increments.len(), tenures.len());
        write!(f, "{acknowledged} acknowledged, {indeterminate} indeterminate, ")?;
        write!(f, "{rejected} rejected, {tenures} tenures")
    }
}

#[test]
fn each_broken_rule_is_detected() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let check = |count, change: fn(&mut Outcomes)| {
        let increment =
            |n| Increment { value: n as i64, version: n, started: at(2 * n), ended: at(2 * n + 1) };
        let tenure = |n| Tenure { token: n, acquired: at(2 * n), ended: at(2 * n + 1) };
        let mut outcomes = Outcomes {
            increments: [1, 2].map(increment).into(),
            tenures: [1, 2].map(tenure).into(),
            indeterminate: 1,
            ..Outcomes::default()
        };
        change(&mut outcomes);
        outcomes.check(count)
    };
    assert_eq!((check(2, |_| {}), check(3, |_| {})), (Ok(()), Ok(())));
    for (result, expected) in [
        (check(1, |_| {}), "the count is wrong"),
        (check(4, |_| {}), "the count is wrong"),
        (check(2, |it| it.increments[1].value = 3), "a number is out of range"),
        (check(2, |it| it.increments[1].value = 1), "a number was returned twice"),
        (check(2, |it| it.increments[1].version = 1), "versions do not rise"),
        (check(2, |it| it.increments[0].started += Duration::from_secs(9)), "a later increment"),
        (check(2, |it| it.tenures[1].token = 1), "a token was shared"),
        (check(2, |it| it.tenures[1].token = 0), "a lower token"),
        (check(2, |it| it.tenures[0].ended = it.tenures[1].ended), "a lower token"),
    ] {
        assert!(result.as_ref().is_err_and(|error| error.starts_with(expected)), "{result:?}");
    }
}
