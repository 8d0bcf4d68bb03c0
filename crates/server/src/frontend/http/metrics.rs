//! Prometheus metrics. Values are collected on each scrape.

mod audit;
mod causes;
mod cluster;
mod exposition;
mod gc;
mod journals;
mod process;
pub(super) mod queues;
mod requests;
mod tls;
mod verify;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kvorum_config::memory_limit;
use kvorum_control::{EVENT_KINDS, Figures, STATES};
use kvorum_engine::Shares;
use kvorum_node::RequestPhase;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::exemplar::Exemplar;
use prometheus_client::registry::{Registry, Unit};
use tokio::sync::watch;

use crate::api::Gate;
use crate::frontend::protocol::RunningProtocol;
use crate::host::clock::Clock;
use crate::host::descriptors;
use crate::host::resident::resident_bytes;
use crate::net::accept::Rejections;
use crate::net::certificate::ServerCertificate;
use crate::peer::credentials::PeerCredentials;
use crate::peer::traffic::Traffic;
use crate::runtime::control_loop::Snapshot;
use crate::runtime::disk_usage::DiskUsage;
use crate::runtime::load::Shards;
use crate::runtime::usage::Usage;
use crate::storage::corruption::CorruptTables;
use crate::storage::disk_space::DiskSpace;
use crate::storage::store_failure::StoreFailure;
use kvorum_engine::{Engine, Figure, FigureKind, Number, Unit as FigureUnit};

pub(crate) use exposition::Format;

/// Per-partition series are omitted above this number of partitions.
const MAX_SERIES: usize = 1024;

/// The node's metric registry.
pub(crate) struct Metrics {
    registry: Registry,
}

/// The components that metrics are read from.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) node: [(&'static str, String); 4],
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) store_failure: Arc<StoreFailure>,
    pub(crate) corrupt_tables: Arc<CorruptTables>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) memory: Shares,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) clock: Clock,
    pub(crate) traffic: Arc<Traffic>,
    /// Those of the client and peer ports.
    pub(crate) rejections: [Arc<Rejections>; 2],
    pub(crate) protocols: Vec<RunningProtocol>,
    pub(crate) peer_credentials: PeerCredentials,
    pub(crate) certificate: Option<ServerCertificate>,
    pub(crate) shards: Shards,
    pub(crate) gate: Arc<Gate>,
    pub(crate) usage: Arc<Usage>,
    pub(crate) disk_usage: Arc<DiskUsage>,
    /// `None` if background verification is off.
    pub(crate) verify_interval: Option<Duration>,
}

impl Metrics {
    pub(crate) fn new(sources: Sources) -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(sources));
        Self { registry }
    }

    /// The metrics of a node whose store is not open.
    pub(crate) fn without_store(has_failed: bool) -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(WithoutStore { has_failed }));
        Self { registry }
    }

    /// Renders all metrics.
    pub(crate) fn text(&self, format: Format) -> String {
        let mut text = String::with_capacity(16 << 10);
        prometheus_client::encoding::text::encode(&mut text, &self.registry)
            .expect("writing to a string cannot fail");
        match format {
            Format::Prometheus => exposition::prometheus(&text),
            Format::OpenMetrics => text,
        }
    }
}

impl Sources {
    fn figures(&self) -> Vec<Figure> {
        let Shares { process, memtables, blocks, records } = self.memory;
        let budget = [
            ("process", process),
            ("memtables", memtables),
            ("blocks", blocks),
            ("records", records),
        ];
        let budget = budget.map(|(name, bytes)| (name.to_owned(), bytes));
        let mut figures = vec![
            store_failed(self.store_failure.has_failed()),
            Figure::counter(
                "kvorum_damaged_tables",
                "Corrupt tables found since the process started",
                self.corrupt_tables.count(),
            ),
            Figure::gauge("kvorum_store", "Size of the stored data", self.engine.size_bytes())
                .with_unit(FigureUnit::Bytes),
            Figure::gauge("kvorum_memory_budget", "The --memory budget, by use", 0)
                .with_unit(FigureUnit::Bytes)
                .with_label("use", budget),
            Figure::gauge(
                "kvorum_memory_available",
                "Memory available to this process: the machine's memory, or the container's limit",
                memory_limit::available(),
            )
            .with_unit(FigureUnit::Bytes),
        ];
        if let Some(bytes) = resident_bytes() {
            figures.push(
                Figure::gauge("kvorum_memory_resident", "Resident memory of this process", bytes)
                    .with_unit(FigureUnit::Bytes),
            );
        }
        figures.extend(audit::figures(self.gate.observer()));
        figures.extend(self.traffic.centres.figures());
        let control = self.snapshot.borrow().figures;
        let Figures {
            clock_refusals,
            clock_drifts,
            clock_offset_ms,
            in_doubt,
            pulled,
            to_pull,
            hints,
            hint_bytes,
            owed_hints,
            dropped_hints,
            ..
        } = control;
        figures.extend([
            Figure::counter(
                "kvorum_clock_refusals",
                "Writes that this node did not coordinate because its clock is too far from those \
                 of its peers",
                clock_refusals,
            ),
            Figure::counter(
                "kvorum_clock_drift_refusals",
                "Writes from other coordinators that this node rejected because their timestamps \
                 were too far in the future",
                clock_drifts,
            ),
            Figure::gauge(
                "kvorum_in_doubt",
                "Whether this node is recovering: it may have lost acknowledged writes and has not \
                 finished resyncing",
                in_doubt.into(),
            ),
            Figure::gauge(
                "kvorum_pulled_partitions",
                "Number of partitions that this node has resynced during recovery",
                pulled.into(),
            ),
            Figure::gauge(
                "kvorum_partitions_to_pull",
                "Number of partitions that this node must resync during recovery",
                to_pull.into(),
            ),
            Figure::gauge(
                "kvorum_hints",
                "Number of hints: writes stored for nodes that are down",
                hints,
            ),
            Figure::gauge(
                "kvorum_hint",
                "Size of the hints stored for nodes that are down",
                hint_bytes,
            )
            .with_unit(FigureUnit::Bytes),
            Figure::gauge(
                "kvorum_hints_owed",
                "Number of hints that counted towards a write quorum; these are never dropped",
                owed_hints,
            ),
            Figure::counter(
                "kvorum_hints_dropped",
                "Hints that were not stored or were dropped before delivery; anti-entropy repair \
                 restores those writes",
                dropped_hints,
            ),
        ]);
        // A copy, so that the control thread can publish while the partitions are counted.
        let snapshot = self.snapshot.borrow().clone();
        figures.extend(cluster::figures(&snapshot));
        figures.extend(cluster::backup_age(&snapshot.view, self.clock.now().unix_ms));
        figures.extend(verify::figures(&snapshot, self.verify_interval, self.clock.now().unix_ms));
        figures.extend(process::figures());
        figures.extend(causes::figures(self, &snapshot.view));
        figures.extend(journals::figures(&self.shards));
        figures.extend(journals::cache_figures(&self.shards, &snapshot.view));
        figures.push(Figure::gauge(
            "kvorum_watches",
            "Number of open watches",
            self.gate.watches(),
        ));
        figures.extend(self.repair(&control));
        figures.extend(self.membership(&control));
        figures.extend(self.connections());
        figures.extend(self.protocols.iter().flat_map(|protocol| protocol.service.figures()));
        figures.extend(tls::expiry(self.certificate.as_ref(), &self.peer_credentials));
        figures.push(tls::peer_tls_required(&self.peer_credentials));
        figures.extend(self.disk());
        if let Some(status) = &self.snapshot.borrow().gc {
            figures.extend(gc::figures(status, self.clock.now().unix_ms));
        }
        if let Some(offset_ms) = clock_offset_ms {
            figures.push(
                Figure::gauge(
                    "kvorum_clock_offset_ms",
                    "Offset of this node's clock from the median of its peers, in milliseconds; \
                     positive is ahead",
                    0,
                )
                .with_value(offset_ms as f64),
            );
        }
        figures.extend(self.engine.figures());
        figures
    }
}

impl Sources {
    /// Anti-entropy progress, and how long each partition has been in sync.
    fn repair(&self, Figures { repair, .. }: &Figures) -> Vec<Figure> {
        let (in_step, now_ms) = (self.snapshot.borrow().in_step.clone(), self.clock.now().unix_ms);
        let agreeing = in_step.iter().filter(|(_, since)| since.is_some()).count();
        let mut figures = vec![
            Figure::gauge(
                "kvorum_partitions_shared",
                "Number of partitions on this node that also have other replicas",
                in_step.len() as u64,
            ),
            Figure::gauge(
                "kvorum_partitions_in_step",
                "Number of shared partitions in which this node has all data that the other \
                 replicas have",
                agreeing as u64,
            ),
            Figure::gauge(
                "kvorum_repair_waiting",
                "Anti-entropy comparisons that are due, one per partition and peer",
                repair.waiting,
            ),
            Figure::counter(
                "kvorum_repair_compared",
                "Anti-entropy comparisons made, one per partition and peer",
                repair.compared,
            ),
            Figure::counter(
                "kvorum_repair_keys",
                "Missing or stale keys that anti-entropy repair fetched from other replicas",
                repair.rows,
            ),
            Figure::counter(
                "kvorum_repair",
                "Bytes read, exchanged and fetched to repair this node's replicas",
                repair.bytes,
            )
            .with_unit(FigureUnit::Bytes),
            Figure::gauge(
                "kvorum_trees",
                "Memory used by Merkle trees for anti-entropy repair",
                repair.tree_bytes,
            )
            .with_unit(FigureUnit::Bytes),
        ];
        if agreeing > 0 && in_step.len() <= MAX_SERIES {
            let seconds = in_step.iter().filter_map(|(partition, since)| {
                Some((partition.to_string(), now_ms.saturating_sub((*since)?) / 1000))
            });
            figures.push(
                Figure::gauge(
                    "kvorum_partition_in_step_seconds",
                    "How long this node has had all data of a partition that the other replicas \
                     have; absent while it is out of sync",
                    0,
                )
                .with_label("partition", seconds),
            );
        }
        figures
    }

    /// Member states, membership events and gossip traffic.
    fn membership(&self, figures: &Figures) -> Vec<Figure> {
        let Traffic { sent, received, .. } = &*self.traffic;
        let members =
            STATES.iter().zip(figures.members).map(|(state, count)| (state.to_string(), count));
        let events =
            EVENT_KINDS.iter().zip(figures.events).map(|(kind, count)| ((*kind).to_owned(), count));
        let rejected = self.traffic.rejected().chain([("other_cluster", figures.foreign_messages)]);
        let rejected = rejected.map(|(reason, count)| (reason.to_owned(), count));
        let ways = |sent, received| [("sent".to_owned(), sent), ("received".to_owned(), received)];
        vec![
            Figure::gauge(
                "kvorum_members",
                "Number of members in each state as seen by this node, including itself",
                0,
            )
            .with_label("state", members),
            Figure::counter("kvorum_member_events", "Membership events seen by this node", 0)
                .with_label("kind", events),
            Figure::gauge(
                "kvorum_isolated",
                "Whether this node is isolated: it hears from no peer and considers all of them \
                 unreachable",
                figures.isolated.into(),
            ),
            Figure::counter("kvorum_gossip_messages", "Gossip messages sent and received", 0)
                .with_label("way", ways(sent.messages(), received.messages())),
            Figure::counter("kvorum_gossip", "Bytes of gossip sent and received", 0)
                .with_unit(FigureUnit::Bytes)
                .with_label("way", ways(sent.bytes(), received.bytes())),
            Figure::counter(
                "kvorum_peer_refusals",
                "Messages and connections rejected on the peer port",
                0,
            )
            .with_label("reason", rejected),
        ]
    }
}

impl Sources {
    /// Disk space metrics; none if the store uses no disk.
    fn disk(&self) -> Vec<Figure> {
        let Some((free, reserved)) = self.disk_space.free_and_reserved() else { return Vec::new() };
        vec![
            Figure::gauge(
                "kvorum_disk_low",
                "Whether the disk is almost full, so that this node rejects writes",
                self.disk_space.is_low().into(),
            ),
            Figure::gauge("kvorum_disk_free", "Free space on the store's disk", free)
                .with_unit(FigureUnit::Bytes),
            Figure::gauge(
                "kvorum_disk_reserved",
                "Free disk space below which this node rejects writes",
                reserved,
            )
            .with_unit(FigureUnit::Bytes),
        ]
    }

    /// Background work, and how long it holds up requests.
    fn background(&self) -> Vec<Figure> {
        let longest = self.shards.iter().map(|shard| shard.longest_turn()).max();
        let all: Vec<_> = self.shards.iter().map(|shard| shard.background()).collect();
        vec![
            Figure::gauge(
                "kvorum_longest_turn",
                "Longest uninterrupted turn of a shard thread in the last 10 to 20 s",
                0,
            )
            .with_value(longest.unwrap_or_default().as_secs_f64())
            .with_unit(FigureUnit::Seconds),
            Figure::gauge(
                "kvorum_background_slots",
                "Slots for each kind of background work, on the shard that has the fewest",
                all.iter().map(|shard| shard.slots.into()).min().unwrap_or(0),
            ),
            Figure::gauge(
                "kvorum_bulk_requests_waiting",
                "Bulk requests that wait for slots",
                all.iter().map(|shard| shard.bulk_waiting as u64).sum(),
            ),
            Figure::counter(
                "kvorum_bulk_requests",
                "Bulk requests that have started, including forwarded ones",
                all.iter().map(|shard| shard.bulk_started).sum(),
            ),
        ]
    }

    /// Rejected connections and file descriptor usage.
    fn connections(&self) -> Vec<Figure> {
        let listening =
            self.protocols.iter().filter(|protocol| !protocol.settings.listens.is_empty());
        let rejected = self
            .rejections
            .iter()
            .chain(listening.map(|protocol| &protocol.rejections))
            .map(|rejections| (rejections.port().to_owned(), rejections.count()));
        let mut figures = vec![
            Figure::counter(
                "kvorum_connections_refused",
                "Connections rejected because of the connection or open-file limit",
                0,
            )
            .with_label("port", rejected),
            Figure::gauge(
                "kvorum_files_limit",
                "Limit on open file descriptors, including connections",
                descriptors::limit(),
            ),
        ];
        if let Some(open) = descriptors::open() {
            figures.push(Figure::gauge(
                "kvorum_files_open",
                "Number of open file descriptors, including connections",
                open,
            ));
        }
        figures
    }
}

impl Collector for Sources {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut info = encoder.encode_descriptor(
            "kvorum_node",
            "Identity of this node",
            None,
            MetricType::Info,
        )?;
        info.encode_info(&self.node)?;
        let totals = self.usage.totals();
        let figures = self.figures().into_iter().chain(requests::figures(&totals));
        let figures = figures.chain(self.background());
        encode_figures(figures, &mut encoder)?;
        requests::encode_families(&totals, &mut encoder)?;
        let disk = self.disk_usage.current().unwrap_or_default();
        causes::encode_keyspace_parts(&disk, &totals, &mut encoder)?;
        self.encode_phases(&mut encoder)
    }
}

impl Sources {
    /// Latency histograms of the request phases. They lag by up to a few seconds.
    fn encode_phases(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut phases = self.engine.phases();
        self.shards.iter().for_each(|shard| phases.merge(&shard.phases()));
        let help = "Latency of each phase of a request";
        let (unit, kind) = (Some(&Unit::Seconds), MetricType::Histogram);
        let mut figure = encoder.encode_descriptor("kvorum_phase", help, unit, kind)?;
        for phase in RequestPhase::ALL {
            let spread = phases.of(phase);
            let buckets = spread.buckets().map(|(reach, count)| {
                (if reach == Duration::MAX { f64::INFINITY } else { reach.as_secs_f64() }, count)
            });
            let (total, count) = (spread.total().as_secs_f64(), spread.count());
            let buckets: Vec<_> = buckets.collect();
            figure.encode_family(&[("phase", phase.name())])?.encode_histogram(
                total,
                count,
                &buckets,
                NO_EXEMPLARS,
            )?;
        }
        Ok(())
    }
}

const NO_EXEMPLARS: Option<&HashMap<usize, Exemplar<NoLabelSet, f64>>> = None;

#[derive(Debug)]
struct WithoutStore {
    has_failed: bool,
}

impl Collector for WithoutStore {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        encode_figures([store_failed(self.has_failed), cluster::ready(false)], &mut encoder)
    }
}

fn store_failed(has_failed: bool) -> Figure {
    let help = "Whether the store has failed, so that this node serves no data";
    Figure::gauge("kvorum_store_failed", help, has_failed.into())
}

fn encode_figures(
    figures: impl IntoIterator<Item = Figure>,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    for Figure { name, help, unit, kind, numbers } in figures {
        let unit = unit.map(|unit| match unit {
            FigureUnit::Bytes => Unit::Bytes,
            FigureUnit::Seconds => Unit::Seconds,
        });
        let metric_type = match kind {
            FigureKind::Counter => MetricType::Counter,
            FigureKind::Gauge => MetricType::Gauge,
        };
        let mut figure = encoder.encode_descriptor(name, help, unit.as_ref(), metric_type)?;
        for (part, number) in numbers {
            match part {
                None => encode(&mut figure, kind, number)?,
                Some(part) => encode(&mut figure.encode_family(&[part])?, kind, number)?,
            }
        }
    }
    Ok(())
}

fn encode(figure: &mut MetricEncoder<'_>, kind: FigureKind, number: Number) -> fmt::Result {
    const NO_EXEMPLAR: Option<&Exemplar<NoLabelSet, f64>> = None;
    match (kind, number) {
        (FigureKind::Counter, Number::Whole(number)) => figure.encode_counter(&number, NO_EXEMPLAR),
        (FigureKind::Counter, Number::Real(number)) => figure.encode_counter(&number, NO_EXEMPLAR),
        // The library's integer gauges are signed.
        (FigureKind::Gauge, Number::Whole(number)) => {
            figure.encode_gauge(&i64::try_from(number).unwrap_or(i64::MAX))
        }
        (FigureKind::Gauge, Number::Real(number)) => figure.encode_gauge(&number),
    }
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").field("node", &self.node).finish_non_exhaustive()
    }
}
