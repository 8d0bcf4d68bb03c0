//! The metrics of client requests, connections and keyspaces.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use kvorum_frontend::Operation;
use kvorum_stats::Histogram;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit as PrometheusUnit;

use super::{NO_EXEMPLARS, encode};
use crate::runtime::usage::{PortTotals, Totals};
use kvorum_engine::{Figure, FigureKind, Number, Unit};

/// The bounds of the latency buckets are these powers of two, in microseconds: 64 µs to 16.8 s.
const BUCKET_POWERS: std::ops::RangeInclusive<u32> = 6..=24;

pub(super) fn figures(totals: &Totals) -> Vec<Figure> {
    let by_port = |of: fn(&PortTotals) -> u64, with_peers: bool| -> Vec<_> {
        let ports = totals.ports.iter().filter(|port| with_peers || port.is_for_clients);
        ports.map(|port| (port.name.to_owned(), of(port))).collect()
    };
    let mut figures = vec![
        Figure::counter(
            "kvorum_slow_requests",
            "Client requests that took at least --slow-request, whether or not they were logged",
            totals.slow,
        ),
        Figure::gauge(
            "kvorum_requests_in_flight",
            "Number of client requests that wait for their response",
            totals.in_flight,
        ),
        Figure::gauge("kvorum_connections", "Number of open connections to each port", 0)
            .with_label("port", by_port(|it| it.connections, true)),
        Figure::gauge("kvorum_sessions", "Number of open streams of client requests", 0)
            .with_label("port", by_port(|it| it.sessions, false)),
    ];
    if let Some(sizes) = totals.keyspace_bytes.as_ref().filter(|sizes| !sizes.is_empty()) {
        let mut by_label = BTreeMap::new();
        for (name, bytes) in sizes {
            *by_label.entry(totals.label_of(name).to_owned()).or_default() += bytes;
        }
        let help = "Estimated size of a keyspace's replicas on this node, including old versions";
        let figure = Figure::gauge("kvorum_keyspace", help, 0).with_unit(Unit::Bytes);
        figures.push(figure.with_label("keyspace", by_label));
    }
    figures
}

/// Encodes the metrics that a [`Figure`] cannot express: those with several labels, and histograms.
pub(super) fn encode_families(totals: &Totals, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let help = "Requests of the clients that are connected to this node";
    let mut family =
        encoder.encode_descriptor("kvorum_requests", help, None, MetricType::Counter)?;
    for (keyspace, counts) in &totals.requests {
        // `rate` misses the first error of a series that does not exist beforehand.
        let is_shown = |it| matches!(it, Operation::Get | Operation::Put) || counts.has_any(it);
        for (operation, outcome, count) in counts.iter().filter(|(it, ..)| is_shown(*it)) {
            let labels = [
                ("keyspace", keyspace.as_str()),
                ("operation", operation.name()),
                ("outcome", outcome.name()),
            ];
            encode(&mut family.encode_family(&labels)?, FigureKind::Counter, Number::Whole(count))?;
        }
    }

    let help = "Time from the admission of a client request to its response, with any outcome";
    let (unit, kind) = (Some(&PrometheusUnit::Seconds), MetricType::Histogram);
    let mut family = encoder.encode_descriptor("kvorum_request_duration", help, unit, kind)?;
    for (operation, latency) in Operation::ALL.into_iter().zip(&totals.latency) {
        family.encode_family(&[("operation", operation.name())])?.encode_histogram(
            latency.sum().as_secs_f64(),
            latency.count(),
            &buckets(latency),
            NO_EXEMPLARS,
        )?;
    }

    let help = "Bytes exchanged with clients, without the overhead of TLS";
    let (unit, kind) = (Some(&PrometheusUnit::Bytes), MetricType::Counter);
    let mut family = encoder.encode_descriptor("kvorum_network", help, unit, kind)?;
    for port in totals.ports.iter().filter(|port| port.is_for_clients) {
        for (way, bytes) in [("received", port.received_bytes), ("sent", port.sent_bytes)] {
            let labels = [("port", port.name), ("way", way)];
            encode(&mut family.encode_family(&labels)?, FigureKind::Counter, Number::Whole(bytes))?;
        }
    }
    Ok(())
}

/// The bound and the count of each bucket. The encoder makes the counts cumulative.
fn buckets(latency: &Histogram) -> Vec<(f64, u64)> {
    let bounds = BUCKET_POWERS.map(|power| 1_u32 << power);
    let finite = bounds
        .map(|us| (f64::from(us) / 1e6, latency.count_up_to(Duration::from_micros(us.into()))));
    let mut below = 0;
    let cumulative = finite.chain([(f64::INFINITY, latency.count())]);
    cumulative.map(|(bound, count)| (bound, count - std::mem::replace(&mut below, count))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duration_is_in_the_first_bucket_that_reaches_it() {
        let mut latency = Histogram::new();
        for us in [0, 64, 65, 1000, 1024, 60_000_000] {
            latency.record(Duration::from_micros(us));
        }
        let mut buckets = buckets(&latency);
        buckets.retain(|(_, count)| *count > 0);
        assert_eq!(buckets, [(0.000_064, 2), (0.000_128, 1), (0.001_024, 2), (f64::INFINITY, 1)]);
    }
}
