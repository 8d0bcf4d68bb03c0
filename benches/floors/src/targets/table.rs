//! The results: the median round of each row, as a Markdown table and as JSON.

use std::collections::BTreeMap;

use serde::Serialize;

use super::TargetsArgs;
use super::plan::{Build, Step};
use super::rows::Row;
use crate::report::{grouped, markdown, rounded};

/// One measurement.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) throughput: f64,
    /// The CPU time of the store's servers per operation.
    pub(super) cpu_us: f64,
    /// The latency at half of that throughput.
    pub(super) p99_us: Option<f64>,
    /// The latency from a put to each watcher, if there are any.
    pub(super) delivery_p99_us: Option<f64>,
}

impl Sample {
    /// The figure that ratios compare; higher is better.
    fn score(&self) -> f64 {
        self.delivery_p99_us.map_or(self.throughput, f64::recip)
    }
}

/// The measurements of each step, by round.
pub(super) type Samples = BTreeMap<Step, Vec<Sample>>;

#[derive(Debug, Serialize)]
pub(super) struct Table {
    rounds: u32,
    seconds: f64,
    records: u64,
    large_records: u64,
    pub(super) rows: Vec<Outcome>,
    #[serde(skip)]
    has_before: bool,
}

/// The results of one row.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    pub(super) group: &'static str,
    name: &'static str,
    pub(super) label: &'static str,
    #[serde(flatten)]
    pub(super) current: Figures,
    pub(super) target: f64,
    /// Whether the ratio, to the two decimals that the table shows, reaches the target.
    pub(super) met: bool,
    /// `None` without `--before`, or if that build cannot run the row.
    pub(super) before: Option<Figures>,
    /// The same for the subject, divided by that build's.
    speedup: Option<Figures>,
}

/// The round with the median ratio, for one build. Of two in the middle, it is the lower.
#[derive(Debug, Serialize)]
pub(super) struct Figures {
    throughput: f64,
    reference_throughput: f64,
    pub(super) ratio: f64,
    ratio_range: [f64; 2],
    server_cpu_us_per_op: f64,
    reference_server_cpu_us_per_op: f64,
    half_rate_p99_us: Option<f64>,
    reference_half_rate_p99_us: Option<f64>,
}

impl Table {
    pub(super) fn new(args: &TargetsArgs, rows: &[Row], samples: &Samples) -> Table {
        Table {
            rounds: args.rounds.get(),
            seconds: args.duration.as_secs_f64(),
            records: args.records.get(),
            large_records: args.large_records.get(),
            rows: rows.iter().filter_map(|row| Outcome::new(row, samples)).collect(),
            has_before: args.before.is_some(),
        }
    }

    pub(super) fn text(&self) -> String {
        let header = [
            "",
            "Kvorum ops/s",
            "reference ops/s",
            "before (speedup)",
            "ratio",
            "range",
            "target",
            "result",
            "server CPU, µs/op",
            "p99 at half rate, ms",
        ];
        let mut lines = vec![header.map(str::to_owned).to_vec()];
        lines.extend(self.rows.iter().map(Outcome::cells));
        if !self.has_before {
            for line in &mut lines {
                line.remove(3);
            }
        }
        format!(
            "{}\nMedian of {} alternating rounds of {} s, with {} records ({} beyond memory).\n\
             Server CPU, of all three servers, and p99 are Kvorum / reference.\n",
            markdown(&lines),
            self.rounds,
            self.seconds,
            grouped(self.records as f64),
            grouped(self.large_records as f64)
        )
    }
}

impl Outcome {
    /// `None` if the row was not measured.
    pub(super) fn new(row: &Row, samples: &Samples) -> Option<Outcome> {
        let figures = |build| {
            let [subject, reference] = row.jobs().map(|job| samples.get(&Step::new(job, build)));
            Some(Figures::new(subject?, reference?))
        };
        let (current, before) = (figures(Build::Current)?, figures(Build::Before));
        let Row { group, name, label, target, .. } = *row;
        let subject = |build| samples.get(&Step::new(row.subject, build));
        let speedup = subject(Build::Current)
            .zip(subject(Build::Before))
            .map(|(new, old)| Figures::new(new, old));
        Some(Outcome {
            group,
            name,
            label,
            met: current.ratio >= target,
            current,
            target,
            before,
            speedup,
        })
    }

    fn cells(&self) -> Vec<String> {
        let it = &self.current;
        vec![
            self.label.to_owned(),
            grouped(it.throughput),
            grouped(it.reference_throughput),
            match self.before.as_ref().zip(self.speedup.as_ref()) {
                Some((before, speedup)) => format!("{:.2} ({:.2})", before.ratio, speedup.ratio),
                None => "-".to_owned(),
            },
            format!("{:.2}", it.ratio),
            format!("{:.2}-{:.2}", it.ratio_range[0], it.ratio_range[1]),
            format!("{:?}", self.target),
            if self.met { "met" } else { "missed" }.to_owned(),
            format!("{:.1} / {:.1}", it.server_cpu_us_per_op, it.reference_server_cpu_us_per_op),
            match self.current.half_rate_p99_us.zip(self.current.reference_half_rate_p99_us) {
                Some((own, reference)) => format!("{:.2} / {:.2}", own / 1e3, reference / 1e3),
                None => "-".to_owned(),
            },
        ]
    }
}

impl Figures {
    fn new(subject: &[Sample], reference: &[Sample]) -> Figures {
        let ratio = |round: usize| subject[round].score() / reference[round].score();
        let mut rounds: Vec<usize> = (0..subject.len()).collect();
        rounds.sort_by(|left, right| ratio(*left).total_cmp(&ratio(*right)));
        let last = rounds.len() - 1;
        let middle = rounds[last / 2];
        Figures {
            throughput: subject[middle].throughput.round(),
            reference_throughput: reference[middle].throughput.round(),
            ratio: rounded(ratio(middle), 2),
            ratio_range: [rounds[0], rounds[last]].map(|round| rounded(ratio(round), 2)),
            server_cpu_us_per_op: rounded(subject[middle].cpu_us, 1),
            reference_server_cpu_us_per_op: rounded(reference[middle].cpu_us, 1),
            half_rate_p99_us: subject[middle].p99_us.map(f64::round),
            reference_half_rate_p99_us: reference[middle].p99_us.map(f64::round),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::targets::rows::tests::selected;

    /// The outcome of a row from the throughputs of: its subject, its reference, and optionally the
    /// same two in the earlier build.
    pub(crate) fn outcome(name: &str, throughputs: &[&[f64]]) -> Outcome {
        let row = selected(name, "").unwrap()[0];
        let steps =
            [Build::Current, Build::Before].map(|it| row.jobs().map(|job| Step::new(job, it)));
        let sample = |&throughput: &f64| Sample {
            throughput,
            cpu_us: 1e6 / throughput,
            p99_us: Some(3e7 / throughput),
            delivery_p99_us: None,
        };
        let samples = throughputs.iter().map(|rounds| rounds.iter().map(sample).collect());
        Outcome::new(&row, &steps.into_iter().flatten().zip(samples).collect()).unwrap()
    }

    #[test]
    fn all_figures_are_from_the_round_with_the_median_ratio() {
        // The ratio of the medians would be 1.5, and miss the target.
        let put = outcome("put", &[&[18e3, 9e3, 15e3], &[10e3, 4e3, 12e3]]);
        let cells = ["18,000", "10,000", "-", "1.80", "1.25-2.25", "1.7", "met", "55.6 / 100.0"];
        assert_eq!(put.cells()[1..9], cells);
        assert_eq!(put.cells()[9..], ["1.67 / 3.00"]);
        assert!(outcome("put", &[&[170.0], &[100.0]]).met);
        assert!(!outcome("put", &[&[169.0], &[100.0]]).met);
    }

    #[test]
    fn the_earlier_build_is_divided_by_the_same_valkey_but_by_its_own_kvorum() {
        let before = |name, throughputs| outcome(name, throughputs).before.map(|it| it.ratio);
        assert_eq!(before("put", &[&[20.0], &[10.0], &[15.0]]), Some(1.5));
        assert_eq!(before("memory-get", &[&[20.0], &[10.0], &[15.0], &[30.0]]), Some(0.5));
        assert_eq!(outcome("put", &[&[30.0], &[10.0], &[15.0]]).cells()[3], "1.50 (2.00)");
        assert_eq!(before("redis-set", &[&[20.0], &[10.0]]), None);
    }
}
