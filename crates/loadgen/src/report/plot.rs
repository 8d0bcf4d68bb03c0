//! Plots runs over time, by percentile and by offered rate, on a self-contained HTML page.

mod axis;
mod chart;

use std::fs::File;
use std::path::Path;

use crate::Error;

use crate::report::faults::{Fault, faults};
use crate::report::format::{grouped, latency};
use crate::report::metric::Metric;
use crate::report::saved::{SavedReport, Second};
use crate::stats::rounded;

use axis::Axis;
use chart::{Chart, Line, escaped};

/// The maximum number of points per line. More would be indistinguishable.
const POINTS: usize = 480;

const STYLE: &str = include_str!("plot/style.css");

const LEGEND: &str = "<p class=\"legend\"><span class=\"p50\"></span>p50 \
                      <span class=\"p99\"></span>p99</p>\n";

const RATE_LEGEND: &str = "<p class=\"legend\"><span class=\"p50\"></span>successful \
                           <span class=\"offered\"></span>offered</p>\n";

/// Writes a page that shows one or two runs, each with its name.
///
/// # Errors
/// The file cannot be written.
pub fn plot(to: &Path, runs: &[(String, SavedReport)]) -> Result<(), Error> {
    std::fs::write(to, page(runs)).map_err(|error| unwritable(to, &error))
}

/// Checks before a run that [`plot`] can write its page afterwards. Leaves the path as it was.
///
/// # Errors
/// The file cannot be written.
pub fn check_plot_path(to: &Path) -> Result<(), Error> {
    let checked = if to.is_file() || to.is_dir() {
        File::options().append(true).open(to).map(drop)
    } else if to.symlink_metadata().is_ok() {
        // Opening and closing a pipe would end its reader's input.
        Ok(())
    } else {
        File::create_new(to).and_then(|_| std::fs::remove_file(to))
    };
    checked.map_err(|error| unwritable(to, &error))
}

fn unwritable(to: &Path, error: &std::io::Error) -> Error {
    Error::Other(format!(
        "cannot write the page to {}: {error}; choose another path with --html",
        to.display()
    ))
}

fn page(runs: &[(String, SavedReport)]) -> String {
    let names: Vec<String> = runs.iter().map(|(name, _)| escaped(name)).collect();
    let runs: Vec<SavedReport> = runs.iter().map(|(_, run)| run.downsampled(POINTS)).collect();
    let title = names.join(" and ");
    let charts = over_time(&runs) + &by_offered_rate(&runs) + &by_percentile(&runs);
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<title>{title}</title>\n\
         <style>\n{STYLE}</style>\n<h1>{title}</h1>\n{}{}{charts}</html>\n",
        table(&names, &runs),
        notes(&names, &runs)
    )
}

/// The table of each run's overall metrics.
fn table(names: &[String], runs: &[SavedReport]) -> String {
    let mut table = "<table>\n<tr><th></th><th></th>".to_owned();
    Metric::ALL.iter().for_each(|metric| table += &format!("<th>{}</th>", metric.name()));
    table += "</tr>\n";
    for (number, (name, run)) in names.iter().zip(runs).enumerate() {
        table += &format!(
            "<tr><th class=\"run{number}\">{name}</th><td>{}</td>",
            escaped(&description(run))
        );
        let cell = |metric: &Metric| format!("<td>{}</td>", metric.show(metric.of(run)));
        Metric::ALL.iter().for_each(|metric| table += &cell(metric));
        table += "</tr>\n";
    }
    table + "</table>\n"
}

/// The target, the workload and the date.
fn description(run: &SavedReport) -> String {
    let parts = [run.target.clone(), Some(run.setting()), run.date.clone()];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn notes(names: &[String], runs: &[SavedReport]) -> String {
    let mut items = String::new();
    for (name, run) in names.iter().zip(runs) {
        let owner = if runs.len() > 1 { format!("{name}: ") } else { String::new() };
        for note in &run.notes {
            items += &format!("<li>{owner}{}</li>\n", escaped(note));
        }
    }
    if items.is_empty() { items } else { format!("<h2>Notes</h2>\n<ul>\n{items}</ul>\n") }
}

fn whole(value: f64) -> String {
    grouped(value.round() as u64)
}

/// An interval without completed operations has no latency.
fn measured(latency: f64) -> Option<f64> {
    (latency > 0.0).then_some(latency)
}

fn over_time(runs: &[SavedReport]) -> String {
    let seconds = || runs.iter().flat_map(|run| &run.intervals);
    let time = Axis::Linear { end: seconds().map(|second| second.at).fold(1.0, f64::max) };
    let label = |seconds| format!("{seconds} s");
    let faults: Vec<Fault> = runs.iter().flat_map(|run| faults(&run.events)).collect();
    let lines = |class: &str, value: fn(&Second) -> Option<f64>| -> Vec<Line> {
        let line = |(number, run): (usize, &SavedReport)| Line {
            class: format!("run{number} {class}"),
            points: run.intervals.iter().map(|second| (second.at, value(second))).collect(),
        };
        runs.iter().enumerate().map(line).collect()
    };
    let is_open = seconds().any(|second| second.offered.is_some());
    let mut rates = lines("", |second| Some(second.throughput));
    if is_open {
        rates.extend(lines("offered", |second| second.offered));
    }
    let highest_rates =
        seconds().map(|second| second.throughput.max(second.offered.unwrap_or(0.0)));
    let throughput = Chart {
        title: "Throughput (successful ops/s)",
        horizontal: time,
        label,
        values: Axis::linear(highest_rates),
        show: whole,
        lines: rates,
        faults: &faults,
    };
    let mut latencies = lines("p50", |second| measured(second.p50));
    latencies.extend(lines("p99", |second| measured(second.p99)));
    let latency = Chart {
        title: "Latency",
        horizontal: time,
        label,
        values: Axis::log(seconds().flat_map(|second| [second.p50, second.p99])),
        show: latency,
        lines: latencies,
        faults: &faults,
    };
    let errors = Chart {
        title: "Errors per interval",
        horizontal: time,
        label,
        values: Axis::linear(seconds().map(|second| second.errors as f64)),
        show: whole,
        lines: lines("", |second| Some(second.errors as f64)),
        faults: &faults,
    };
    let rate_legend = if is_open { RATE_LEGEND } else { "" };
    throughput.svg() + rate_legend + &latency.svg() + LEGEND + &errors.svg()
}

/// Shows the load at which latency starts to rise. Empty unless a run is a ramp.
fn by_offered_rate(runs: &[SavedReport]) -> String {
    let mut lines = Vec::new();
    for (number, run) in runs.iter().enumerate().filter(|(_, run)| run.is_ramp()) {
        let line = |class: &str, latency: fn(&Second) -> f64| {
            let point = |second: &Second| Some((second.offered?, measured(latency(second))));
            let points = run.intervals.iter().filter_map(point).collect();
            Line { class: format!("run{number} {class}"), points }
        };
        lines.extend([line("p50", |second| second.p50), line("p99", |second| second.p99)]);
    }
    let title = "Latency by offered rate (ops/s)";
    latency_chart(title, whole, lines).map_or_default(|chart| chart + LEGEND)
}

/// Each step to the right adds a nine to the percentile. Empty for reports without the curve.
fn by_percentile(runs: &[SavedReport]) -> String {
    let point = |&[percentile, latency]: &[f64; 2]| {
        (rounded(-(1.0 - percentile / 100.0).log10(), 3), measured(latency))
    };
    let line = |(number, run): (usize, &SavedReport)| {
        let valid = run.percentile_curve.iter().filter(|point| (0.0..100.0).contains(&point[0]));
        Line { class: format!("run{number}"), points: valid.take(POINTS).map(point).collect() }
    };
    let label = |nines: f64| format!("{}%", rounded(100.0 * (1.0 - 10f64.powf(-nines)), 8));
    let lines = runs.iter().enumerate().map(line).collect();
    latency_chart("Latency by percentile", label, lines).unwrap_or_default()
}

/// `None` if the lines have no points.
fn latency_chart(title: &str, label: fn(f64) -> String, lines: Vec<Line>) -> Option<String> {
    let points = || lines.iter().flat_map(|line| &line.points);
    points().next()?;
    let horizontal = Axis::linear(points().map(|(x, _)| *x));
    let values = Axis::log(points().filter_map(|(_, latency)| *latency));
    Some(Chart { title, horizontal, label, values, show: latency, lines, faults: &[] }.svg())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn run(throughput: f64) -> SavedReport {
        let second = |at: u32| {
            let (p50, p99) = (900, 2000);
            json!({"at": at, "throughput": throughput, "errors": 0, "p50": p50, "p99": p99})
        };
        let latency = json!({"p50": 900, "p95": 1, "p99": 2000, "p999": 1, "max": 1, "mean": 1});
        serde_json::from_value(json!({
            "workload": "a", "clients": 8, "ops": 1, "errors": 0, "throughput": throughput,
            "latency_us": {"read": latency}, "intervals": [second(1), second(2), second(3)],
            "events": [{"at": 1.5, "node": "n2", "state": "down"}],
        }))
        .unwrap()
    }

    #[test]
    fn a_page_shows_both_runs_and_is_self_contained() {
        let page = page(&[("a<b.json".into(), run(1000.0)), ("after.json".into(), run(1500.0))]);
        assert_eq!(page.matches("<svg").count(), 3);
        // Throughput and errors once, latency twice.
        for class in ["class=\"run0", "class=\"run1"] {
            assert_eq!(page.matches(&format!("<path {class}")).count(), 4, "{page}");
        }
        for text in ["a&lt;b.json", "after.json", "1,500 ops/s", "n2 down"] {
            assert!(page.contains(text), "{text}");
        }
        assert!(["http", "src=", "href=", "@import"].iter().all(|link| !page.contains(link)));
    }

    #[test]
    fn a_ramp_is_described_and_drawn_against_its_offered_rate() {
        let second = |at: u32| {
            let offered = at * 10_000;
            json!({"at": at, "throughput": 9, "offered": offered, "errors": 0, "p50": 1, "p99": 2})
        };
        let ramp = json!({
            "target": "redis", "date": "2027-01-15T08:00:00Z", "notes": ["a <note>"],
            "ops": 1, "errors": 0, "throughput": 9, "intervals": [second(1), second(2), second(3)],
            "open_loop": {"rate": 15_100}, "config": {"ramp": [200, 30_000]},
            "percentile_curve": [[0, 1], [90, 2], [99, 3], [99.9, 4]],
        });
        let page = page(&[("ramp".into(), serde_json::from_value(ramp).unwrap())]);
        for text in [
            "<td>redis, ",
            "open loop at 200 to 30,000 ops/s, 2027-01-15T08:00:00Z",
            "<li>a &lt;note&gt;</li>",
            "class=\"run0 offered\"",
            "Latency by offered rate",
            ">99.9%</text>",
        ] {
            assert!(page.contains(text), "{text}: {page}");
        }
        assert!(!page.contains("15,100"));
    }

    #[test]
    fn a_run_of_less_than_a_second_has_a_page_too() {
        let mut run = run(7.0);
        run.intervals.clear();
        assert!(page(&[("short.json".into(), run)]).contains("7 ops/s"));
    }
}
