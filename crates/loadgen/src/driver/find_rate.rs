//! Runs a benchmark at one rate after another, to find the highest at which a condition holds.

mod rate_search;

use std::fmt;

use super::{Benchmark, Rate, Run};
use crate::Error;
use crate::report::Condition;
use crate::report::format::{grouped, percent};
use crate::report::schema::State;
use rate_search::{RateSearch, Verdict};

/// One step of a rate search. `Display` gives one line with its rate and its result.
#[derive(Debug)]
pub struct Trial(String);

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.0)
    }
}

impl Benchmark {
    /// Finds the highest rate, within 5%, at which the target keeps up and `condition` holds. The
    /// search starts with a closed loop. A rate is too fast only if it fails twice in a row.
    /// Returns the run at the highest rate, and a line that states it.
    ///
    /// # Errors
    /// Those of [`Benchmark::run`]; the search is interrupted or finds no rate; `on_trial` fails.
    pub async fn find_rate<E: From<Error>>(
        mut self,
        condition: &Condition,
        mut on_trial: impl FnMut(Trial) -> Result<(), E>,
    ) -> Result<(Run, Trial), E> {
        self.connect().await?;
        let closed = self.measure(None, None, Vec::new()).await?;
        check_complete(&closed).and(closed.check(&[]))?;
        let throughput = closed.report.throughput as u64;
        on_trial(Trial(format!("closed loop: {} ops/s", grouped(throughput))))?;

        let mut search = RateSearch::new(throughput / 2);
        let mut best = None;
        while let Some(rate) = search.next() {
            let run = self.measure(Some(Rate::constant(rate)), None, Vec::new()).await?;
            check_complete(&run)?;
            let report = run.report();
            let kept_up = run.report.open_loop.is_some_and(|open| open.kept_up);
            let holds = kept_up && condition.holds(&report);
            let result = if kept_up { condition.measured(&report) } else { shortfall(&run) };
            let mark = match search.tried(rate, holds) {
                Verdict::Holds => "holds",
                Verdict::Repeat => "trying again",
                Verdict::TooFast => "too fast",
            };
            on_trial(Trial(format!("{:>11} ops/s: {result}, {mark}", grouped(rate))))?;
            if holds {
                best = Some(run);
            }
        }
        let mut best =
            best.ok_or_else(|| Error::Failed(format!("{condition} does not hold at any rate")))?;
        best.file = self.report;
        best.history = self.history;
        let rate = grouped(search.best().unwrap_or_default());
        Ok((best, Trial(format!("highest rate with {condition}: {rate} ops/s"))))
    }
}

/// Why a run missed its rate.
fn shortfall(run: &Run) -> String {
    if run.report.is_limited_by_errors() {
        format!("{} failed", percent(run.report.error_share))
    } else {
        "did not keep up".into()
    }
}

/// An interrupted search has no result.
fn check_complete(run: &Run) -> Result<(), Error> {
    match run.report.state {
        State::Done => Ok(()),
        _ => Err(Error::Failed("interrupted before the rate was found".into())),
    }
}
