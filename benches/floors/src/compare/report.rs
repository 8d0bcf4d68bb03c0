//! The results of a comparison: medians over its rounds, as a table and as JSON.

use std::fmt::Write;

use anyhow::Result;
use serde::Serialize;

use crate::args::Load;
use crate::compare::{Bar, Cell, Reference, Round};
use crate::report::{Report, rounded};

/// A whole comparison.
#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    rounds: usize,
    clients: usize,
    value_size: u16,
    records: u64,
    seconds: f64,
    /// The references come first.
    rows: Vec<Row>,
}

/// Medians over the rounds.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Row {
    name: String,
    throughput: f64,
    /// The reference for the ratios: `floor` (the baseline) or `redis`. `None` for the references
    /// themselves.
    to: Option<&'static str>,
    /// The throughput ratio to the reference in the same round.
    ratio: f64,
    /// The minimum and maximum of `ratio` over the rounds.
    ratio_range: [f64; 2],
    /// The ratio of p50 latencies; lower is better.
    p50_ratio: f64,
    /// The reference's CPU time per operation (servers and client) divided by this row's. It
    /// estimates the throughput ratio on an otherwise idle machine with no waiting.
    cpu_ratio: f64,
    bar: Option<f64>,
    /// The target maximum of `p50_ratio`.
    p50_bar: Option<f64>,
    p50_us: f64,
    p99_us: f64,
    server_cpu_us_per_op: f64,
    client_cpu_us_per_op: f64,
}

impl Comparison {
    pub(crate) fn new(
        load: &Load,
        records: u64,
        cells: &[Cell],
        rounds: &[Round],
    ) -> Result<Comparison> {
        let itself = |name: &str, reports: &[&Report]| {
            let pairs: Vec<_> = reports.iter().map(|report| (*report, *report)).collect();
            Row::new(name.to_owned(), None, None, &pairs)
        };
        let floors: Vec<&Report> = rounds.iter().map(|round| &round.floor).collect();
        let mut rows = vec![itself("quorum-echo-3", &floors)?];
        for (number, name) in ["redis put, own", "redis put, 1 client"].into_iter().enumerate() {
            let of = |round: &Round| round.redis.as_ref().map(|redis| redis[number].clone());
            let redis: Vec<Report> = rounds.iter().filter_map(of).collect();
            if !redis.is_empty() {
                rows.push(itself(name, &redis.iter().collect::<Vec<_>>())?);
            }
        }
        for (index, cell) in cells.iter().enumerate() {
            let (mut to, mut pairs) = (Some(cell.to), Vec::new());
            for round in rounds {
                let report = &round.cells[index];
                let reference = round.reference(cell);
                to = to.filter(|_| reference.is_some());
                pairs.push((report, reference.unwrap_or(report)));
            }
            rows.push(Row::new(cell.name(), to, cell.bar, &pairs)?);
        }
        let (clients, value_size, seconds) =
            (load.clients.get(), load.value_size, load.duration.as_secs_f64());
        Ok(Comparison { rounds: rounds.len(), clients, value_size, records, seconds, rows })
    }

    pub(crate) fn text(&self) -> String {
        let Comparison { rounds, clients, value_size, records, seconds, .. } = self;
        let mut text = format!(
            "medians of {rounds} alternating rounds: {clients} clients, {value_size} B, {records} \
             records, {seconds} s each\n\
             {:<22}{:>8} {:<6}{:>6}{:>13}{:>8}{:>6}{:>7}{:>8}{:>8}{:>8}{:>8}\n",
            "",
            "ops/s",
            "  to",
            "ratio",
            "range",
            "by CPU",
            "p50",
            "target",
            "p50 us",
            "p99 us",
            "server",
            "client"
        );
        for row in &self.rows {
            let [least, largest] = row.ratio_range;
            let bar = match (row.bar, row.p50_bar) {
                (Some(bar), _) => format!("{bar:.2}"),
                (_, Some(bar)) => format!("p50 {bar:.2}"),
                _ => String::new(),
            };
            let ratios = match row.to {
                Some(to) => format!(
                    "  {to:<5}{:>5.2}{:>13}{:>8.2}{:>6.2}",
                    row.ratio,
                    format!("{least:.2} - {largest:.2}"),
                    row.cpu_ratio,
                    row.p50_ratio,
                ),
                None => String::new(),
            };
            let line = format!(
                "{:<22}{:>8.0}{ratios:<40}{bar:>9}{:>6.0}{:>8.0}{:>8.1}{:>8.1}",
                row.name,
                row.throughput,
                row.p50_us,
                row.p99_us,
                row.server_cpu_us_per_op,
                row.client_cpu_us_per_op
            );
            writeln!(text, "{line}").expect("writing to a String cannot fail");
        }
        text + "server, client: CPU time per operation, in us; floor: the baseline, quorum-echo-3\n"
    }
}

impl Cell {
    /// The row's label, such as "kvorum put, shared".
    fn name(self) -> String {
        let connections = match (self.alone, self.own_connections) {
            (true, _) => "1 client",
            (false, true) => "own",
            (false, false) => "shared",
        };
        format!("kvorum {}, {connections}", self.workload.name())
    }
}

impl Row {
    /// `pairs` holds each round's report and its reference.
    fn new(
        name: String,
        to: Option<Reference>,
        bar: Option<Bar>,
        pairs: &[(&Report, &Report)],
    ) -> Result<Row> {
        let ratios = |of: fn(&Report) -> f64| pairs.iter().map(move |(it, to)| of(it) / of(to));
        let mut throughputs: Vec<f64> = ratios(|report| report.throughput).collect();
        throughputs.sort_by(f64::total_cmp);
        let (mut latencies, mut p50_ratios) = (Vec::new(), Vec::new());
        for (report, reference) in pairs {
            let (own, other) = (report.latency()?, reference.latency()?);
            latencies.push(own);
            p50_ratios.push(own.p50 / other.p50);
        }
        let of = |value: fn(&Report) -> f64| median(pairs.iter().map(|(report, _)| value(report)));
        Ok(Row {
            name,
            throughput: of(|report| report.throughput),
            to: to.map(|to| match to {
                Reference::Floor => "floor",
                Reference::Redis => "redis",
            }),
            ratio: rounded(median(throughputs.iter().copied()), 3),
            ratio_range: [throughputs[0], throughputs[throughputs.len() - 1]]
                .map(|ratio| rounded(ratio, 3)),
            p50_ratio: rounded(median(p50_ratios.into_iter()), 3),
            cpu_ratio: rounded(1.0 / median(ratios(cpu)), 3),
            bar: bar.and_then(|bar| if let Bar::Throughput(bar) = bar { Some(bar) } else { None }),
            p50_bar: bar.and_then(|bar| if let Bar::Latency(bar) = bar { Some(bar) } else { None }),
            p50_us: median(latencies.iter().map(|latency| latency.p50)),
            p99_us: median(latencies.iter().map(|latency| latency.p99)),
            server_cpu_us_per_op: of(|report| report.server_cpu_us_per_op),
            client_cpu_us_per_op: of(|report| report.client_cpu_us_per_op),
        })
    }
}

/// The CPU time of servers and client together, in microseconds per operation.
fn cpu(report: &Report) -> f64 {
    report.server_cpu_us_per_op + report.client_cpu_us_per_op
}

/// For an even count, the mean of the middle two values.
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::args::{Engine, Workload};
    use crate::drive::Measured;

    fn report(ops: u64) -> Report {
        let mut latencies = hdrhistogram::Histogram::new(3).unwrap();
        latencies.record_n(500_000, ops).unwrap();
        let (time, cpu) = (Duration::from_secs(1), Duration::from_millis(10));
        let measured = Measured { latencies, time, client_cpu: cpu, server_cpu: 2 * cpu };
        Report::new("quorum-echo-3", Workload::Put, &load(), &measured)
    }

    fn load() -> Load {
        let (duration, warm_up) = (Duration::from_secs(1), Duration::ZERO);
        Load { clients: 64.try_into().unwrap(), duration, warm_up, value_size: 100 }
    }

    #[test]
    fn a_ratio_is_the_median_of_the_per_round_ratios() {
        let round = |floor, put| Round {
            floor: report(floor),
            redis: None,
            cells: [put, floor, floor, floor].map(report).to_vec(),
        };
        // The machine was half as fast in the second round, which hardly affects the ratio.
        let rounds = [round(1000, 1500), round(500, 800), round(1000, 1400)];
        let comparison = Comparison::new(&load(), 10, Engine::Memory.cells(), &rounds).unwrap();
        let put = &comparison.rows[1];
        assert_eq!((put.ratio, put.ratio_range, put.throughput), (1.5, [1.4, 1.6], 1400.0));
        assert_eq!((comparison.rows[0].ratio, comparison.rows[0].cpu_ratio), (1.0, 1.0));
        assert!((put.cpu_ratio - 1.5).abs() < 0.1, "more operations in the same CPU time: {put:?}");
        assert!((comparison.rows[0].p50_us - 500.0).abs() < 1.0);
        assert_eq!(comparison.text().lines().count(), 8, "{}", comparison.text());
    }

    #[test]
    fn no_durable_put_has_a_target_against_the_baseline() {
        let cells = Engine::Lsm.cells();
        let rounds = [Round { floor: report(9), redis: None, cells: vec![report(3); cells.len()] }];
        let json = serde_json::json!(Comparison::new(&load(), 10, cells, &rounds).unwrap());
        assert_eq!(json["rows"][1]["name"], "kvorum put, shared");
        assert_eq!(json["rows"][1].get("bar"), Some(&serde_json::Value::Null));
        assert_eq!(json["rows"][2]["bar"], 1.3);
    }

    #[test]
    fn the_median_of_an_even_count_is_the_midpoint() {
        assert_eq!(median([4.0, 1.0, 2.0, 3.0].into_iter()), 2.5);
        assert_eq!(median([3.0, 1.0, 2.0].into_iter()), 2.0);
    }
}
