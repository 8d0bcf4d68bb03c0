//! The metrics of slow commands, and of the parts of the data directory.

use std::collections::BTreeMap;
use std::fmt;

use kvorum_cluster::View;
use kvorum_monitor::{DiskParts, NodeDisk};
use kvorum_redis_leader::Database;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry;

use super::{Sources, encode};
use crate::report::sum_parts;
use crate::runtime::usage::Totals;
use kvorum_engine::{Figure, FigureKind, Number, Unit};

pub(super) fn figures(sources: &Sources, view: &View) -> Vec<Figure> {
    let mut totals = sources.usage.slow_commands.totals();
    // `rate` misses the first increase of a series that does not exist beforehand.
    for name in Database::all().map(Database::keyspace) {
        if view.catalog.by_name(name).is_some() {
            totals.entry(name.to_owned()).or_default();
        }
    }
    let counts = totals.iter().map(|(name, total)| (name.clone(), total.commands));
    let help = "Redis commands that have held a database up while this node led it";
    let commands = Figure::counter("kvorum_slow_commands", help, 0).with_label("keyspace", counts);
    let help = "Time for which slow commands have held a database up while this node led it";
    let mut time = Figure::counter("kvorum_held_up", help, 0).with_unit(Unit::Seconds);
    time.numbers = totals
        .into_iter()
        .map(|(name, total)| (Some(("keyspace", name)), Number::Real(total.time.as_secs_f64())))
        .collect();

    let parts = sources.disk_usage.current().into_iter().flat_map(|disk| disk.parts.by_name());
    let disk = Figure::gauge("kvorum_disk_part", "The parts of the data directory", 0)
        .with_unit(Unit::Bytes)
        .with_label("part", parts.map(|(part, bytes)| (part.to_owned(), bytes)));
    [commands, time, disk].into_iter().filter(|figure| !figure.numbers.is_empty()).collect()
}

pub(super) fn encode_keyspace_parts(
    disk: &NodeDisk,
    totals: &Totals,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let mut by_label: BTreeMap<&str, DiskParts> = BTreeMap::new();
    for (name, parts) in &disk.keyspaces {
        let sum = by_label.entry(totals.label_of(name)).or_default();
        *sum = sum_parts(*sum, *parts);
    }
    if by_label.is_empty() {
        return Ok(());
    }
    let help = "The parts of the data directory that belong to a keyspace";
    let unit = Some(&registry::Unit::Bytes);
    let mut family =
        encoder.encode_descriptor("kvorum_keyspace_part", help, unit, MetricType::Gauge)?;
    for (keyspace, DiskParts { live, garbage, journal, log, .. }) in by_label {
        for (part, bytes) in
            [("live", live), ("garbage", garbage), ("journal", journal), ("log", log)]
        {
            let labels = [("keyspace", keyspace), ("part", part)];
            encode(&mut family.encode_family(&labels)?, FigureKind::Gauge, Number::Whole(bytes))?;
        }
    }
    Ok(())
}
