//! The text summary of a run: a latency table, and notes on anomalies. Lines fit the width of a
//! terminal.

use std::fmt::Write;

use crate::report::faults::{Fault, faults};
use crate::report::format::{counted, grouped, latency, one_line, pace, paragraph, percent};
use crate::report::schema::Report;
use crate::stats::generator::Limit;
use crate::stats::latencies::{Latencies, Percentiles};
use crate::stats::recorder::Recorder;
use crate::stats::{per_second, share};
use crate::workload::Skew;

/// Shorter gaps between successes are treated as noise, not as an outage.
const OUTAGE_S: f64 = 0.5;

pub(crate) fn text(report: &Report, recorder: &Recorder) -> String {
    let mut text = paragraph(&heading(report));
    text += &table(report, recorder);
    text += &paragraph(&totals_line(report));
    for note in &report.notes {
        text += &paragraph(&format!("note: {note}"));
    }
    text
}

fn heading(report: &Report) -> String {
    let pace = pace(report.config.rate, report.config.ramp);
    let target =
        if report.target == "kvorum" { String::new() } else { format!("{}, ", report.target) };
    let retries = if target.is_empty() && !report.config.retries { ", no retries" } else { "" };
    format!(
        "{target}workload {}: {} {}, {pace}, {}{retries}",
        report.workload,
        counted(report.clients as u64, "client", "clients"),
        report.config.connections.text(),
        data(report),
    )
}

/// Describes the records and their distribution, or the jobs of a queue.
fn data(report: &Report) -> String {
    let config = &report.config;
    let mut sizes = config.value_sizes.clone();
    if config.compressible_percent > 0 {
        put(&mut sizes, format_args!(", {}% compressible", config.compressible_percent));
    }
    if let Some(consumers) = config.consumers {
        return format!("{}, jobs of {sizes}", counted(consumers as u64, "consumer", "consumers"));
    }
    let mut distribution = format!("{:?}", config.distribution).to_lowercase();
    if let Some(skew) = config.skew.filter(|skew| *skew != Skew::default().0) {
        put(&mut distribution, format_args!(" with skew {skew}"));
    }
    format!("{} of {sizes}, {distribution}", counted(report.records, "record", "records"))
}

/// The latency table, with columns sized to their content.
fn table(report: &Report, recorder: &Recorder) -> String {
    let header = ["", "ops", "ops/s", "mean", "p50", "p95", "p99", "p99.9", "max"];
    let mut rows = vec![header.map(str::to_owned)];
    let time = std::time::Duration::from_secs_f64(report.seconds);
    let succeeded = |name: &str, latencies: &Latencies| {
        let throughput = per_second(latencies.count(), time);
        let rate = grouped(throughput.round() as u64);
        row(name, latencies.count(), rate, latencies.percentiles())
    };
    let kinds: Vec<_> = recorder.kinds().collect();
    rows.extend(kinds.iter().map(|(kind, latencies)| succeeded(kind.name(), latencies)));
    if kinds.len() > 1 {
        rows.push(succeeded("all", &recorder.all()));
    }
    if recorder.deliveries.count() > 0 {
        rows.push(succeeded("delivery", &recorder.deliveries));
    }
    if let Some(times) = report.error_us {
        rows.push(row("failed", report.errors, percent(report.error_share), times));
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: [usize; 9] = std::array::from_fn(width);
    let mut text = String::new();
    for row in &rows {
        let mut line = format!("{:<1$}", row[0], widths[0]);
        for (cell, width) in row.iter().zip(widths).skip(1) {
            put(&mut line, format_args!("  {cell:>width$}"));
        }
        text += line.trim_end();
        text.push('\n');
    }
    text
}

fn row(name: &str, count: u64, pace: String, it: Percentiles) -> [String; 9] {
    let [mean, p50, p95, p99, p999, max] =
        [it.mean, it.p50, it.p95, it.p99, it.p999, it.max].map(latency);
    [name.into(), grouped(count), pace, mean, p50, p95, p99, p999, max]
}

/// The line of overall metrics below the table.
fn totals_line(report: &Report) -> String {
    let late = report.generator.late_us;
    format!(
        "{} ops/s for {:.1} s, at most {} without a success; kvbench was busy {} of the time, with \
         a scheduling lag of {} (p99), {} (max)",
        grouped(report.throughput.round() as u64),
        report.seconds,
        latency(report.longest_without_success.seconds * 1e6),
        percent(report.generator.busy),
        latency(late.p99),
        latency(late.max),
    )
}

/// Caveats that affect how the results should be read.
pub(crate) fn notes(report: &Report) -> Vec<String> {
    let mut notes = Vec::new();
    let outage = report.longest_without_success;
    if outage.seconds >= OUTAGE_S && report.errors + report.ops > 0 {
        notes.push(format!(
            "no operation succeeded for {:.1} s, starting at second {:.1}",
            outage.seconds, outage.from
        ));
    }
    for Fault { node, state, from, to } in faults(&report.events) {
        let end = to.map_or("the end".into(), |to| format!("{to:.1}"));
        notes.push(format!("{node} was {state} from second {from:.1} to {end}"));
    }
    if report.errors > 0 {
        notes.push("a failed operation counts as slower than any that succeeded".into());
    }
    if let Some(it) = report.refusal_us {
        let [p50, p99, max] = [it.p50, it.p99, it.max].map(latency);
        notes.push(format!(
            "{} rejected due to overload, after {p50} (p50), {p99} (p99), {max} (max)",
            counted(report.refusals, "operation was", "operations were"),
        ));
    }
    if report.conflicts > 0 {
        notes.push(format!(
            "{} found another version and wrote nothing, which counts as a success",
            counted(report.conflicts, "compare-and-set", "compare-and-sets"),
        ));
    }
    notes.extend(limit(report));
    notes.extend(missed_rate_note(report));
    notes.extend(value_notes(report));
    notes
}

/// A note if the load generator, not the cluster, limited the run.
fn limit(report: &Report) -> Option<String> {
    let late = report.generator.late_us;
    let message = match report.generator.limit {
        Limit::None => return None,
        Limit::Busy => {
            "kvbench was the bottleneck, not the cluster: it was CPU-bound; run several instances, \
             on separate machines"
                .into()
        }
        Limit::Late => format!(
            "the latencies include kvbench's own scheduling lag of up to {} (p99: {}); give it a \
             dedicated CPU",
            latency(late.max),
            latency(late.p99)
        ),
    };
    Some(message)
}

/// A note if an open loop missed its target rate.
fn missed_rate_note(report: &Report) -> Option<String> {
    let open = report.open_loop.filter(|open| !open.kept_up)?;
    let culprit = if report.generator.limit == Limit::Busy { "kvbench" } else { "the cluster" };
    let (done, asked) = (grouped(report.throughput.round() as u64), grouped(open.rate));
    let average = if report.config.ramp.is_some() { " on average" } else { "" };
    let rates = format!("{done} of {asked} operations per second{average}");
    if report.is_limited_by_errors() {
        let failed = percent(share(report.failed(), report.ops + report.errors));
        let first = report.error_messages.first().map_or("unknown", String::as_str);
        let first = one_line(first);
        return Some(format!(
            "{rates} succeeded, because {failed} failed; the first error: {first}"
        ));
    }
    let mut note = format!("{culprit} did not keep up: {rates}");
    if open.not_begun > 0 {
        let waited = grouped(open.not_begun);
        put(
            &mut note,
            format_args!(
                "; {waited} were due but never started, and count as failed (all {} clients \
                 were busy; more may help)",
                report.clients
            ),
        );
    }
    Some(note)
}

/// Notes on records that differ from those that `kvbench load` writes with the same flags.
fn value_notes(report: &Report) -> Vec<String> {
    let mut notes = Vec::new();
    if report.misses > 0 {
        let misses = counted(report.misses, "read", "reads");
        notes.push(format!(
            "{misses} found nothing: the records were deleted, have expired, or were never loaded \
             (see `kvbench load`)"
        ));
    }
    if report.other_length > 0 {
        let values = counted(report.other_length, "value", "values");
        notes.push(format!(
            "{values} read had a size other than {}; load them with the same --value-size",
            report.config.value_sizes
        ));
    }
    if report.unchecked > 0 {
        let values = counted(report.unchecked, "value", "values");
        notes.push(format!(
            "{values} read had no checksum, so only their length was checked; `kvbench load` \
             writes them with one"
        ));
    }
    notes
}

fn put(text: &mut String, arguments: std::fmt::Arguments<'_>) {
    text.write_fmt(arguments).expect("writing to a String cannot fail");
}
