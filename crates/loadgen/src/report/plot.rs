//! Plots runs over time on a self-contained HTML page.

mod axis;
mod chart;

use std::fs::File;
use std::path::Path;

use crate::Error;

use crate::report::faults::{Fault, faults};
use crate::report::format::{grouped, latency};
use crate::report::metric::Metric;
use crate::report::saved::{SavedReport, Second};

use axis::Axis;
use chart::{Chart, Line, escaped};

/// The maximum number of points per line. More would be indistinguishable.
const POINTS: usize = 480;

const STYLE: &str = include_str!("plot/style.css");

const LEGEND: &str = "<p class=\"legend\"><span class=\"p50\"></span>p50 \
                      <span class=\"p99\"></span>p99</p>\n";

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
    let charts = charts(&runs);
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<title>{title}</title>\n\
         <style>\n{STYLE}</style>\n<h1>{title}</h1>\n{}{charts}</html>\n",
        table(&names, &runs)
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
            escaped(&run.setting())
        );
        let cell = |metric: &Metric| format!("<td>{}</td>", metric.show(metric.of(run)));
        Metric::ALL.iter().for_each(|metric| table += &cell(metric));
        table += "</tr>\n";
    }
    table + "</table>\n"
}

fn charts(runs: &[SavedReport]) -> String {
    let seconds = || runs.iter().flat_map(|run| &run.intervals);
    let time = Axis::Linear { end: seconds().map(|second| second.at).fold(1.0, f64::max) };
    let faults: Vec<Fault> = runs.iter().flat_map(|run| faults(&run.events)).collect();
    let lines = |class: &str, value: fn(&Second) -> Option<f64>| -> Vec<Line> {
        let line = |(number, run): (usize, &SavedReport)| Line {
            class: format!("run{number} {class}"),
            points: run.intervals.iter().map(|second| (second.at, value(second))).collect(),
        };
        runs.iter().enumerate().map(line).collect()
    };
    let throughput = Chart {
        title: "Throughput (successful ops/s)",
        time,
        values: Axis::linear(seconds().map(|second| second.throughput)),
        show: |value| grouped(value.round() as u64),
        lines: lines("", |second| Some(second.throughput)),
        faults: &faults,
    };
    // An interval without completed operations has no latency.
    let mut latencies = lines("p50", |second| Some(second.p50).filter(|it| *it > 0.0));
    latencies.extend(lines("p99", |second| Some(second.p99).filter(|it| *it > 0.0)));
    let latency = Chart {
        title: "Latency",
        time,
        values: Axis::log(seconds().flat_map(|second| [second.p50, second.p99])),
        show: latency,
        lines: latencies,
        faults: &faults,
    };
    let errors = Chart {
        title: "Errors per interval",
        time,
        values: Axis::linear(seconds().map(|second| second.errors as f64)),
        show: |value| grouped(value.round() as u64),
        lines: lines("", |second| Some(second.errors as f64)),
        faults: &faults,
    };
    throughput.svg() + &latency.svg() + LEGEND + &errors.svg()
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
    fn a_run_of_less_than_a_second_has_a_page_too() {
        let mut run = run(7.0);
        run.intervals.clear();
        assert!(page(&[("short.json".into(), run)]).contains("7 ops/s"));
    }
}
