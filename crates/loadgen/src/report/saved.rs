//! Reads saved reports, including those of earlier versions.

mod config;

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::Error;
use crate::report::format::{counted, grouped, one_line, pace};
use crate::report::schema::{Counts, Event, Interval, Outage, Report};
use crate::stats::latencies::Percentiles;

/// The size limit of a report: about two weeks of intervals.
const MAX_MIB: u64 = 128;
/// The maximum number of runs in one report.
const MAX_REPEATS: usize = 10_000;

/// A report for comparing and plotting. Fields that an older version did not write have defaults.
#[derive(Debug, Clone, Deserialize)]
pub struct SavedReport {
    #[serde(default)]
    pub(crate) workload: String,
    #[serde(default)]
    pub(crate) clients: usize,
    pub(crate) target: Option<String>,
    pub(crate) date: Option<String>,
    records: Option<u64>,
    value_size: Option<u64>,
    #[serde(default)]
    config: config::Config,
    pub(crate) ops: u64,
    pub(crate) errors: u64,
    pub(crate) throughput: f64,
    #[serde(default)]
    pub(crate) misses: u64,
    #[serde(default)]
    pub(crate) counts: BTreeMap<String, Counts>,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    #[serde(default)]
    pub(crate) percentile_curve: Vec<[f64; 2]>,
    #[serde(default)]
    pub(crate) latency_us: BTreeMap<String, Percentiles>,
    #[serde(default)]
    overall_latency_us: Option<Percentiles>,
    #[serde(default)]
    pub(crate) longest_without_success: Outage,
    #[serde(default)]
    pub(crate) open_loop: Option<TargetRate>,
    #[serde(default)]
    pub(crate) intervals: Vec<Second>,
    #[serde(default)]
    pub(crate) events: Vec<Event>,
    /// The main metrics of every run of a `--repeat`.
    #[serde(default, deserialize_with = "repeats")]
    repeats: Vec<SavedReport>,
}

/// Limits the number of runs while decoding, because a run takes much more memory than its shortest
/// JSON.
fn repeats<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SavedReport>, D::Error> {
    struct Runs;
    impl<'de> Visitor<'de> for Runs {
        type Value = Vec<SavedReport>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "a flat list of at most {MAX_REPEATS} runs")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<SavedReport>, A::Error> {
            let mut runs = Vec::new();
            while let Some(run) = list.next_element::<SavedReport>()? {
                if runs.len() == MAX_REPEATS || !run.repeats.is_empty() {
                    return Err(A::Error::invalid_length(runs.len() + 1, &self));
                }
                runs.push(run);
            }
            Ok(runs)
        }
    }
    deserializer.deserialize_seq(Runs)
}

/// The target rate of an open loop.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct TargetRate {
    pub(crate) rate: u64,
}

/// One interval.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct Second {
    pub(crate) at: f64,
    pub(crate) throughput: f64,
    pub(crate) offered: Option<f64>,
    pub(crate) errors: u64,
    pub(crate) p50: f64,
    pub(crate) p99: f64,
}

impl SavedReport {
    /// Converts a report as if it were saved and read back.
    pub(crate) fn of(report: &Report, intervals: &[Interval]) -> SavedReport {
        const STRING_KEYS: &str = "a report has only string keys";
        let mut value = serde_json::to_value(report).expect(STRING_KEYS);
        value["intervals"] = serde_json::to_value(intervals).expect(STRING_KEYS);
        serde_json::from_value(value).expect("a report can be read back")
    }

    /// Reads a JSON report.
    ///
    /// # Errors
    /// The file is unreadable, larger than 128 MiB, or not a report.
    pub fn read(path: &Path) -> Result<SavedReport, Error> {
        let unreadable = |error: &dyn std::fmt::Display| {
            let message = format!(
                "cannot read {}: {error}; expected a report from `kvbench run --report`",
                path.display()
            );
            Error::Invalid(message)
        };
        let text = match kvorum_textfile::read_to_string(path, MAX_MIB << 20) {
            Ok(text) => text,
            Err(kvorum_textfile::Error::TooLong { .. }) => {
                return Err(unreadable(&format!("it is larger than {MAX_MIB} MiB")));
            }
            Err(error) => return Err(unreadable(&error)),
        };
        serde_json::from_str(&text).map_err(|error| unreadable(&error))
    }

    /// All repeated runs, or this run alone if there are none.
    pub(crate) fn runs(&self) -> &[SavedReport] {
        if self.repeats.is_empty() { std::slice::from_ref(self) } else { &self.repeats }
    }

    /// Describes the workload, the number of clients and the rate.
    pub(crate) fn setting(&self) -> String {
        let pace = pace(self.open_loop.map(|open| open.rate), self.config.ramp);
        format!(
            "workload {}, {}, {pace}",
            one_line(&self.workload),
            counted(self.clients as u64, "client", "clients")
        )
    }

    /// Whether the offered rate changed during the run.
    pub(crate) fn is_ramp(&self) -> bool {
        self.config.ramp.is_some()
    }

    /// The options beyond [`SavedReport::setting`] that both reports record and that differ.
    pub(crate) fn differences(&self, other: &SavedReport) -> Vec<String> {
        let [first, second] = [self, other].map(|run| {
            let size = run.value_size.map(|size| format!("{size} B"));
            let mut options = vec![
                ("target", run.target.clone()),
                ("records", run.records.map(grouped)),
                ("value size", run.config.value_sizes.clone().or(size)),
            ];
            options.extend(run.config.options());
            options
        });
        let differing = first.into_iter().zip(second).filter_map(|((name, one), (_, other))| {
            let (one, other) = one.zip(other).filter(|(one, other)| one != other)?;
            Some(one_line(&format!("{name} {one} and {other}")))
        });
        differing.collect()
    }

    /// Downsamples to at most `limit` intervals. A merged interval keeps the worst latency.
    pub(crate) fn downsampled(&self, limit: usize) -> SavedReport {
        let together = self.intervals.len().div_ceil(limit).max(1);
        let worst =
            |seconds: &[Second], of: fn(&Second) -> f64| seconds.iter().map(of).fold(0.0, f64::max);
        let thin = |seconds: &[Second]| Second {
            at: seconds[seconds.len() - 1].at,
            throughput: seconds.iter().map(|it| it.throughput).sum::<f64>() / seconds.len() as f64,
            offered: seconds
                .iter()
                .map(|second| second.offered)
                .sum::<Option<f64>>()
                .map(|sum| sum / seconds.len() as f64),
            errors: seconds.iter().map(|it| it.errors).fold(0, u64::saturating_add),
            p50: worst(seconds, |it| it.p50),
            p99: worst(seconds, |it| it.p99),
        };
        let intervals = self.intervals.chunks(together).map(thin).collect();
        SavedReport { intervals, ..self.clone() }
    }

    /// The latency over all operations. For older reports, which do not record it, the maximum over
    /// the kinds of operation.
    pub(crate) fn latency(&self) -> Percentiles {
        let slowest = |one: Percentiles, other: &Percentiles| Percentiles {
            p50: one.p50.max(other.p50),
            p95: one.p95.max(other.p95),
            p99: one.p99.max(other.p99),
            p999: one.p999.max(other.p999),
            max: one.max.max(other.max),
            mean: one.mean.max(other.mean),
        };
        self.overall_latency_us
            .unwrap_or_else(|| self.latency_us.values().fold(Percentiles::default(), slowest))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_report_is_read_with_any_byte_order_mark() {
        let report = json!({
            "target": "kvorum", "workload": "é", "clients": 1, "value_size": 1, "records": 1,
            "ops": 7, "errors": 0, "misses": 0, "seconds": 1.0, "throughput": 7.0,
            "latency_us": {}, "refusal_us": null, "open_loop": null, "intervals": [],
        });
        let text = format!("\u{feff}{report}");
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in [
            text.as_bytes().to_vec(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(SavedReport::read(file.path()).unwrap().workload, "é");
        }
    }

    #[test]
    fn a_report_of_an_earlier_version_is_read_and_downsampled() {
        let intervals: Vec<_> = (1..=10)
            .map(|at| json!({"at": at, "throughput": at, "errors": 1, "p50": 1, "p99": at}))
            .collect();
        let run: SavedReport = serde_json::from_value(json!({
            "target": "kvorum", "workload": "a", "clients": 1, "value_size": 1, "records": 1,
            "ops": 7, "errors": 0, "misses": 0, "seconds": 1.0, "throughput": 7.0,
            "latency_us": {"read": {"p50": 1, "p95": 2, "p99": 3, "p999": 4, "max": 5, "mean": 1}},
            "refusal_us": null, "open_loop": null, "intervals": intervals,
        }))
        .unwrap();
        assert_eq!((run.latency().p99, run.events.len()), (3.0, 0));
        let seconds = run.downsampled(5).intervals;
        let last = seconds[4];
        assert_eq!((seconds.len(), last.at, last.throughput), (5, 10.0, 9.5));
        assert_eq!((last.errors, last.p99), (2, 10.0));
        assert_eq!(run.downsampled(10).intervals.len(), 10);
    }
}
