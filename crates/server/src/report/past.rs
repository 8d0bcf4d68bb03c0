//! Keeps the histories that the members have reported. A member's own history ends with its
//! process, and the cluster's past must not shrink when a member dies or restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_monitor::Respondent;

use super::{MAX_STEPS, Sample, StatsReport};

/// Members report their uptime in whole seconds.
const UPTIME_PRECISION: Duration = Duration::from_secs(1);

/// The samples by step and member id, each with the time at which it ended.
#[derive(Default)]
pub(crate) struct PastHistories(BTreeMap<(u32, String), Vec<(Duration, Sample)>>);

impl PastHistories {
    /// Notes the histories of `members`, who were asked at `now`. Returns the samples of the
    /// processes that have not reported, as one report for each member that has only a history.
    pub(crate) fn update(
        &mut self,
        now: Duration,
        step: u32,
        members: &[(Respondent, Option<StatsReport>)],
    ) -> Vec<StatsReport> {
        self.0.retain(|(step, _), samples| {
            samples.retain(|(end, _)| index_of(now, *end, *step) < MAX_STEPS);
            !samples.is_empty()
        });
        if step == 0 {
            return Vec::new();
        }
        let mut answers = BTreeMap::new();
        for (member, report) in members {
            let Some(report) = report else { continue };
            answers.insert(&member.id, report);
            let started = now.saturating_sub(report.gauges.uptime + UPTIME_PRECISION);
            let samples = self.0.entry((step, member.id.clone())).or_default();
            samples.retain(|(end, _)| *end < started);
        }

        let mut missing = Vec::new();
        for ((_, id), samples) in self.0.iter_mut().filter(|((own, _), _)| *own == step) {
            let reported = answers.get(id).map_or(&[][..], |report| &report.history);
            let mut history = vec![None; MAX_STEPS];
            for (end, sample) in &*samples {
                let index = index_of(now, *end, step);
                // A step in which the member has restarted must not count it twice.
                if reported.get(index).is_none_or(Option::is_none) {
                    history[index] = Some(sample.clone());
                }
            }
            if !samples.is_empty() {
                missing.push(StatsReport { history, ..StatsReport::default() });
            }
            for (index, sample) in (0..).zip(reported) {
                let age = Duration::from_secs(u64::from(step)) * index;
                if let (Some(end), Some(sample)) = (now.checked_sub(age), sample) {
                    samples.push((end, sample.clone()));
                }
            }
        }
        missing
    }
}

fn index_of(now: Duration, end: Duration, step: u32) -> usize {
    (now.saturating_sub(end).as_secs_f64() / f64::from(step)).round() as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::merge_stats;

    /// A member that has served 100 reads in each second of its uptime, if it answers.
    fn member(id: &str, uptime_seconds: Option<u64>) -> (Respondent, Option<StatsReport>) {
        let mut member = Respondent::default();
        member.id = id.to_owned();
        let report = uptime_seconds.map(|seconds| {
            let sample = Sample { duration_ms: 1000, reads: 100, ..Sample::default() };
            let history = vec![Some(sample); MAX_STEPS.min(seconds as usize)];
            let mut report = StatsReport { history, ..StatsReport::default() };
            report.gauges.uptime = Duration::from_secs(seconds);
            report
        });
        (member, report)
    }

    #[test]
    fn the_past_stays_when_a_member_dies_and_restarts_until_it_is_too_old() {
        let mut past = PastHistories::default();
        let mut hundreds_of_reads = |second: u64, other_uptime| {
            let members = vec![member("01", Some(second - 1000)), member("02", other_uptime)];
            let missing = past.update(Duration::from_secs(second), 1, &members);
            let history = merge_stats(members, &missing, 1).history;
            let reads = history.iter().map(|point| point.traffic.as_ref().unwrap().reads);
            reads.map(|reads| reads as u64 / 100).collect::<Vec<_>>()
        };
        assert_eq!(hundreds_of_reads(1002, Some(2)), [2, 2]);
        assert_eq!(hundreds_of_reads(1003, Some(3)), [2, 2, 2]);
        assert_eq!(hundreds_of_reads(1005, None), [2, 2, 2, 1, 1]);
        assert_eq!(hundreds_of_reads(1007, Some(1)), [2, 2, 2, 1, 1, 1, 2]);
        assert_eq!(hundreds_of_reads(1008, Some(2)), [2, 2, 2, 1, 1, 1, 2, 2]);
        assert_eq!(hundreds_of_reads(1200, None), [1; MAX_STEPS]);
        assert_eq!(past.0.len(), 1);
    }
}
