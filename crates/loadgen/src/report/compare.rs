//! Compares two reports, and tests whether their differences are significant.

use std::fmt;

use serde::Serialize;

use crate::report::format::{one_line, paragraph};
use crate::report::metric::Metric;
use crate::report::saved::SavedReport;
use crate::stats::latencies::FAILED_US;
use crate::stats::median;
use crate::stats::ratio::{CONFIDENCE_PERCENT, Ratio, is_separation_significant};
use crate::stats::rounded;

/// Omits the maximum and the outage, which depend on single operations and vary widely between
/// runs.
const COMPARED: [Metric; 7] = [
    Metric::Throughput,
    Metric::Errors,
    Metric::Mean,
    Metric::P50,
    Metric::P95,
    Metric::P99,
    Metric::P999,
];

/// A confidence interval whose ends are further apart than this factor is not printed.
const WIDEST_RANGE: f64 = 10.0;

/// Two reports side by side. `Display` gives a table.
#[derive(Debug)]
pub struct Comparison<'a> {
    names: [String; 2],
    first: &'a SavedReport,
    second: &'a SavedReport,
}

impl<'a> Comparison<'a> {
    /// `names` are the column headings.
    pub fn new(names: [String; 2], first: &'a SavedReport, second: &'a SavedReport) -> Self {
        Comparison { names, first, second }
    }

    /// A JSON array with one object for each metric, followed by a newline.
    pub fn to_json(&self) -> String {
        let rows = rows(self.first, self.second);
        serde_json::to_string_pretty(&rows).expect("rows have plain keys") + "\n"
    }
}

impl fmt::Display for Comparison<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text(&self.names, self.first, self.second))
    }
}

fn rows(first: &SavedReport, second: &SavedReport) -> [Row; COMPARED.len()] {
    COMPARED.map(|figure| Row::new(figure, first, second))
}

/// The comparison of one metric. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct Row {
    #[serde(skip)]
    kind: Metric,
    figure: &'static str,
    /// The medians of each side's runs.
    first: f64,
    second: f64,
    /// `second / first`; `None` if either is zero or `failed`.
    ratio: Option<f64>,
    /// The confidence interval of the ratio; `None` unless both sides have several runs.
    low: Option<f64>,
    high: Option<f64>,
    verdict: Verdict,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    /// No significant difference.
    Alike,
    /// A significant difference.
    Different,
    /// Inconclusive: too few runs, or too much variance.
    Unknown,
}

impl Row {
    fn new(figure: Metric, first: &SavedReport, second: &SavedReport) -> Row {
        let [one, other] = [first, second]
            .map(|run| -> Vec<f64> { run.runs().iter().map(|run| figure.of(run)).collect() });
        let has_failures = one.iter().chain(&other).any(|value| {
            !matches!(figure, Metric::Throughput | Metric::Errors) && *value >= FAILED_US
        });
        let ratio = Ratio::of(&one, &other).filter(|_| !has_failures);
        let is_apart = || {
            let max = |values: &[f64]| values.iter().copied().fold(f64::MIN, f64::max);
            let min = |values: &[f64]| values.iter().copied().fold(f64::MAX, f64::min);
            max(&one) < min(&other) || max(&other) < min(&one)
        };
        let is_shown = match ratio {
            Some(ratio) => ratio.is_shown(),
            // Zeros and failures have no ratio. They differ if the two samples do not overlap.
            None if one.iter().chain(&other).all(|value| *value == one[0]) => Some(false),
            None => {
                (is_separation_significant(one.len(), other.len()) && is_apart()).then_some(true)
            }
        };
        let verdict = match is_shown {
            Some(true) => Verdict::Different,
            Some(false) => Verdict::Alike,
            None => Verdict::Unknown,
        };
        let range = ratio.and_then(|ratio| ratio.range);
        let digits = |value: f64| rounded(value, 4);
        Row {
            kind: figure,
            figure: figure.name(),
            first: median(one),
            second: median(other),
            ratio: ratio.map(|ratio| digits(ratio.ratio)),
            low: range.map(|(low, _)| digits(low)),
            high: range.map(|(_, high)| digits(high)),
            verdict,
        }
    }

    /// `+25% (+22 to +29%)`.
    fn difference(&self) -> String {
        let percent = |ratio: f64| format!("{:+.0}", (ratio - 1.0) * 100.0);
        let range = match (self.low, self.high) {
            (Some(low), Some(high)) if high > WIDEST_RANGE * low => match self.verdict {
                Verdict::Different if low > 1.0 => format!(" (at least {}%)", percent(low)),
                Verdict::Different => format!(" (at least {}%)", percent(high)),
                _ => self.ratio.map_or_default(|ratio| format!(" ({}% so far)", percent(ratio))),
            },
            (Some(low), Some(high)) => format!(" ({} to {}%)", percent(low), percent(high)),
            _ => String::new(),
        };
        match (self.verdict, self.ratio) {
            (Verdict::Alike, _) => format!("no difference shown{range}"),
            (Verdict::Different, Some(ratio)) => format!("{}%{range}", percent(ratio)),
            (Verdict::Different, None) => "different".into(),
            (Verdict::Unknown, Some(ratio)) if self.low.is_none() => {
                format!("{}%, perhaps by chance", percent(ratio))
            }
            (Verdict::Unknown, _) => format!("inconclusive{range}"),
        }
    }
}

/// Formats the comparison as a table, followed by notes.
fn text(names: &[String; 2], first: &SavedReport, second: &SavedReport) -> String {
    let names = names.each_ref().map(|name| one_line(name));
    let rows = rows(first, second);
    let shown = |row: &Row| [row.first, row.second].map(|value| row.kind.show(value));
    let width = |column: usize| {
        let cells = rows.iter().map(|row| shown(row)[column].len());
        cells.max().unwrap_or(0).max(names[column].chars().count())
    };
    let (one, other) = (width(0), width(1));
    let mut text = format!("{:<10}  {:>one$}  {:>other$}\n", "", names[0], names[1]);
    for row in &rows {
        let [a, b] = shown(row);
        text += &format!("{:<10}  {a:>one$}  {b:>other$}  {}\n", row.figure, row.difference());
    }
    if first.setting() != second.setting() {
        text += &paragraph(&format!(
            "note: the runs have different parameters: {}; {}",
            first.setting(),
            second.setting()
        ));
    }
    let differences = first.differences(second);
    if !differences.is_empty() {
        text += &paragraph(&format!("note: the options differ: {}", differences.join("; ")));
    }
    let runs = first.runs().len().min(second.runs().len());
    text += &paragraph(&if runs > 1 {
        format!("Ranges are {CONFIDENCE_PERCENT}% confidence intervals.")
    } else {
        "note: a single run cannot show significance; measure both with `kvbench run --repeat 5`"
            .into()
    });
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Five runs whose throughput and latency vary slightly around the given values.
    fn runs(throughput: f64, p99: f64, errors: u64) -> SavedReport {
        let run = |scatter: f64| {
            let it = p99 * scatter;
            json!({
                "ops": 1000, "errors": errors, "throughput": throughput / scatter,
                "overall_latency_us":
                    {"p50": it, "p95": it, "p99": it, "p999": it, "max": it, "mean": it},
            })
        };
        let repeats = [0.98, 1.01, 1.0, 0.99, 1.02].map(run);
        serde_json::from_value(json!({
            "workload": "a", "ops": 1, "errors": 0, "throughput": 1, "repeats": repeats,
        }))
        .unwrap()
    }

    fn differences(first: &SavedReport, second: &SavedReport) -> Vec<String> {
        rows(first, second).iter().map(Row::difference).collect()
    }

    #[test]
    fn equal_runs_show_no_difference_and_unequal_ones_how_much() {
        let before = runs(1000.0, 5000.0, 0);
        let alike = differences(&before, &runs(1001.0, 4990.0, 0));
        assert!(alike.iter().all(|it| it.starts_with("no difference shown")), "{alike:?}");
        let apart = differences(&before, &runs(1500.0, 2500.0, 30));
        assert_eq!(differences(&before, &before.runs()[0])[1], "no difference shown");
        assert_eq!(apart[0], "+50% (+45 to +55%)");
        assert_eq!((&apart[1][..], &apart[5][..]), ("different", "-50% (-52 to -48%)"));
    }

    #[test]
    fn an_interval_that_says_nothing_is_replaced_by_the_estimate() {
        let report = |throughputs: [u64; 2]| {
            let run = |throughput| json!({"ops": 1, "errors": 0, "throughput": throughput});
            let mut report = run(1);
            report["repeats"] = throughputs.map(run).to_vec().into();
            serde_json::from_value::<SavedReport>(report).unwrap()
        };
        let row = Row::new(Metric::Throughput, &report([1000, 1001]), &report([80, 125]));
        assert_eq!(row.difference(), "inconclusive (-90% so far)");
    }

    #[test]
    fn failures_have_no_ratio_and_a_single_run_is_inconclusive() {
        let before = runs(1000.0, 5000.0, 0);
        let failed = Row::new(Metric::P99, &before, &runs(1000.0, FAILED_US * 1.1, 30));
        assert_eq!((failed.ratio, failed.verdict), (None, Verdict::Different));
        let one = before.runs()[0].clone();
        let text = text(&["a".into(), "b".into()], &one, &before);
        assert!(text.contains("perhaps by chance") && text.contains("--repeat"), "{text}");
    }
}
