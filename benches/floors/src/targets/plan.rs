//! Decides which servers run at the same time, and the order of the measurements in a round.

use std::fmt;

use super::rows::{Job, Row, Store};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Build {
    Current,
    /// The programs of `--before`.
    Before,
}

/// One measurement of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) job: Job,
    pub(super) build: Build,
}

impl Step {
    /// Valkey and etcd are measured once for both builds.
    pub(super) fn new(job: Job, build: Build) -> Step {
        Step { job, build: if job.store.is_kvorum() { build } else { Build::Current } }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Job { store, operation, clients } = self.job;
        let before = if self.build == Build::Before { " (before)" } else { "" };
        write!(f, "{store:?}{before}, {operation:?}, {clients:?}")
    }
}

/// Splits `rows` into sets that have no store in common. Each set runs with only its own servers.
pub(super) fn stages(rows: &[Row]) -> Vec<Vec<Row>> {
    let stores = |row: &Row| row.jobs().map(|job| job.store);
    let mut stages: Vec<Vec<Row>> = Vec::new();
    for row in rows {
        let is_linked = |other: &Row| stores(other).iter().any(|it| stores(row).contains(it));
        match stages.iter_mut().find(|stage| stage.iter().any(is_linked)) {
            Some(stage) => stage.push(*row),
            None => stages.push(vec![*row]),
        }
    }
    stages
}

/// The measurements of one round. A job that several rows have is measured once, and the other side
/// of each row is placed next to it. `has_before` tells which stores the earlier build can run.
pub(super) fn steps(rows: &[Row], has_before: impl Fn(Store) -> bool) -> Vec<Step> {
    let mut jobs: Vec<Job> = Vec::new();
    for row in rows {
        let place = |job| jobs.iter().position(|it| *it == job);
        match row.jobs().map(place) {
            [None, None] => jobs.extend(row.jobs()),
            [None, Some(other)] => jobs.insert(other + 1, row.subject),
            [Some(other), None] => jobs.insert(other + 1, row.reference),
            [Some(_), Some(_)] => {}
        }
    }
    let builds = |job: Job| {
        let before = (job.store.is_kvorum() && has_before(job.store)).then_some(Build::Before);
        before.into_iter().chain([Build::Current]).map(move |build| Step { job, build })
    };
    jobs.into_iter().flat_map(builds).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::rows::{all, tests::selected};

    #[test]
    fn no_store_is_in_two_stages() {
        let stages = stages(&all());
        assert_eq!(stages.iter().map(Vec::len).collect::<Vec<_>>(), [10, 1, 2, 7, 4, 8]);
        let has =
            |stage: &[Row], store| stage.iter().flat_map(Row::jobs).any(|it| it.store == store);
        for job in all().iter().flat_map(Row::jobs) {
            assert_eq!(stages.iter().filter(|stage| has(stage, job.store)).count(), 1, "{job:?}");
        }
    }

    #[test]
    fn a_shared_reference_is_measured_once_between_its_subjects() {
        let rows = selected("put get redis-set", "").unwrap();
        let steps = steps(&rows, |store| store != Store::RedisPort);
        let expected = [
            "Kvorum (before), Put, Own",
            "Kvorum, Put, Own",
            "Valkey, Put, Own",
            "RedisPort, Put, Own",
            "Kvorum (before), Get, Own",
            "Kvorum, Get, Own",
            "Valkey, Get, Own",
        ];
        assert_eq!(steps.iter().map(Step::to_string).collect::<Vec<_>>(), expected);
    }
}
