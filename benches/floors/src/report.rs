//! The figures that are read from kvbench's reports, and helpers for output.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// One run of kvbench.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Report {
    pub(crate) ops: u64,
    pub(crate) errors: u64,
    pub(crate) seconds: f64,
    /// Operations per second.
    pub(crate) throughput: f64,
    pub(crate) latency_us: BTreeMap<String, Percentiles>,
    /// The CPU time of all servers per operation. Absent from kvbench's reports.
    #[serde(default)]
    pub(crate) server_cpu_us_per_op: f64,
}

/// In microseconds.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct Percentiles {
    pub(crate) p50: f64,
    pub(crate) p99: f64,
}

impl Report {
    /// The latency of the run's only kind of operation.
    pub(crate) fn latency(&self) -> Result<Percentiles> {
        self.latency_us
            .values()
            .next()
            .copied()
            .context("the report has no latencies: no operation succeeded")
    }
}

pub(crate) fn write(value: &impl Serialize, path: &Path) -> Result<()> {
    let mut json = serde_json::to_string_pretty(value)?;
    json.push('\n');
    std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))
}

pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len().is_multiple_of(2) {
        f64::midpoint(values[middle - 1], values[middle])
    } else {
        values[middle]
    }
}

pub(crate) fn rounded(value: f64, digits: i32) -> f64 {
    let scale = 10f64.powi(digits);
    (value * scale).round() / scale
}

/// A whole number with commas between the thousands.
pub(crate) fn grouped(value: f64) -> String {
    let mut text = format!("{:.0}", value.abs());
    for place in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(place, ',');
    }
    if value <= -0.5 { format!("-{text}") } else { text }
}

/// A Markdown table that is also aligned as plain text. The first line is the header, and all
/// columns but the first are right-aligned.
pub(crate) fn markdown(lines: &[Vec<String>]) -> String {
    let width =
        |column: usize| lines.iter().map(|it| it[column].chars().count()).fold(3, usize::max);
    let line = |cells: &Vec<String>| {
        let cells = cells.iter().enumerate().map(|(column, cell)| match column {
            0 => format!("| {cell:<0$} ", width(column)),
            _ => format!("| {cell:>0$} ", width(column)),
        });
        cells.collect::<String>() + "|\n"
    };
    let Some((header, body)) = lines.split_first() else { return String::new() };
    let rule = |column| "-".repeat(width(column) - 1) + if column == 0 { "-" } else { ":" };
    [header, &(0..header.len()).map(rule).collect()].into_iter().chain(body).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_count_is_the_midpoint() {
        assert_eq!(median([4.0, 1.0, 2.0, 3.0].into_iter()), 2.5);
        assert_eq!(median([3.0, 1.0, 2.0].into_iter()), 2.0);
    }

    #[test]
    fn thousands_are_separated() {
        let texts = [0.2, 999.4, 999.6, 123_456.0, 2e6, -1234.0].map(grouped);
        assert_eq!(texts, ["0", "999", "1,000", "123,456", "2,000,000", "-1,234"]);
    }

    #[test]
    fn a_table_is_aligned_markdown() {
        let lines = [["", "µs/op"], ["a put", "7"]].map(|it| it.map(str::to_owned).to_vec());
        assert_eq!(markdown(&lines), "|       | µs/op |\n| ----- | ----: |\n| a put |     7 |\n");
    }

    #[test]
    fn a_kvbench_report_can_be_read() {
        let kvbench = concat!(
            r#"{"target":"kvorum","version":"0.1.0","workload":"put","clients":64,"#,
            r#""value_size":100,
            "records":1000,"ops":10,"errors":0,"misses":0,"seconds":1.0,"throughput":10.0,
            "latency_us":{"update":{"p50":1.0,"p95":2.0,"p99":3.0,"p999":4.0,"max":5.0,"mean":1.5}},
            "client_cpu_us_per_op":3.0,"open_loop":null,"intervals":[],"config":{}}"#
        );
        let report: Report = serde_json::from_str(kvbench).unwrap();
        assert_eq!((report.throughput, report.latency().unwrap().p99), (10.0, 3.0));
        assert_eq!(report.server_cpu_us_per_op, 0.0);
    }
}
