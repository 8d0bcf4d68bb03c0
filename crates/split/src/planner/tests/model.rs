//! A keyspace whose moves end at once, with the real catalog and the real planner.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{
    Catalog, KeyspaceChange, KeyspaceOptions, Layout, LayoutMember, Mode, View, ViewMember,
};
use kvorum_gossip::State;
use kvorum_journal::{Bucket, IncomingMove, Range, RangeMap, RangeReport, Sample, Sizes};
use kvorum_record::{ActorId, KeyspaceId, NodeId, Secret};
use kvorum_ring::{PartitionId, Partitions, Placement, Replication};

use crate::{Move, Planner, Step, Survey};

pub(super) const ID: KeyspaceId = KeyspaceId(2);
const PAGE_KEYS: usize = 16;

pub(super) struct Model {
    pub(super) planner: Planner,
    pub(super) catalog: Catalog,
    pub(super) split_bytes: u64,
    /// The size of each key.
    pub(super) keys: BTreeMap<Bytes, u64>,
    /// The keys of each kind of call, and its rate. The journal of its first key runs it.
    pub(super) calls: Vec<(Vec<&'static str>, u64)>,
    /// The journals that do not answer.
    pub(super) silent: BTreeSet<u32>,
    /// What each journal reports as its running and its cancelled move.
    pub(super) incoming: BTreeMap<u32, IncomingMove>,
    pub(super) cancelled: BTreeMap<u32, IncomingMove>,
    /// The gossiped labels of the first node.
    pub(super) labels: BTreeMap<Arc<str>, Arc<str>>,
    layout: Arc<Layout>,
    now: Duration,
    version: u64,
}

impl Model {
    /// The nodes form groups of three, whose members take turns in leading their partitions. The
    /// ranges begin at these keys, in the journals from 0 on, and no boundary is pinned.
    pub(super) fn new(nodes: u16, partitions: u16, starts: &[&'static str]) -> Self {
        let member = |index: u16| LayoutMember {
            id: NodeId(u64::from(index) + 1),
            name: format!("n{}", index + 1).into(),
            dc: "dc1".into(),
            rack: "r".into(),
            weight: 1,
        };
        let row = |id: u16| (0..3).map(|rank| id % nodes / 3 * 3 + (id + rank) % 3).collect();
        let layout = Layout::from_parts(
            1,
            Replication::PerCentre(3),
            (0..nodes).map(member).collect(),
            Partitions::new(partitions.into()).unwrap(),
            (0..partitions).map(row).collect(),
            vec![Vec::new(); partitions.into()],
        );
        let owners = starts.iter().map(|start| Bytes::from(*start)).zip(0..);
        let create = KeyspaceChange::Create {
            replication: None,
            name: "db0".into(),
            mode: Mode::Strong,
            placement: Placement::Range(PartitionId(0)),
            ranges: Some(Arc::new(RangeMap::new(owners.collect()).unwrap())),
            options: KeyspaceOptions::default(),
        };
        let (catalog, _) = Catalog::found(Secret([7; 32])).apply(&create).unwrap();
        Self {
            planner: Planner::default(),
            catalog: catalog.with_pins(ID, Some(BTreeSet::new())),
            split_bytes: 1600,
            keys: BTreeMap::new(),
            calls: Vec::new(),
            silent: BTreeSet::new(),
            incoming: BTreeMap::new(),
            cancelled: BTreeMap::new(),
            labels: BTreeMap::new(),
            layout: Arc::new(layout.unwrap()),
            now: Duration::ZERO,
            version: 0,
        }
    }

    pub(super) fn apply(&mut self, change: &KeyspaceChange) {
        self.catalog = self.catalog.apply(change).unwrap().0;
    }

    /// Adds keys of 100 bytes each.
    pub(super) fn fill(&mut self, prefix: &str, numbers: core::ops::Range<u64>) {
        self.keys.extend(numbers.map(|number| (format!("{prefix}{number:06}").into(), 100)));
    }

    pub(super) fn map(&self) -> &RangeMap {
        self.catalog.ranges(ID).unwrap()
    }

    /// The keys at which the journal changes.
    pub(super) fn boundaries(&self) -> Vec<Bytes> {
        let ranges: Vec<_> = self.map().ranges().collect();
        let changes = ranges.windows(2).filter(|pair| pair[0].1 != pair[1].1);
        changes.map(|pair| pair[1].0.start.clone()).collect()
    }

    pub(super) fn sizes(&self) -> BTreeMap<u32, u64> {
        let mut sizes: BTreeMap<_, _> =
            self.map().journals().into_iter().map(|id| (id, 0)).collect();
        for (key, bytes) in &self.keys {
            *sizes.entry(self.map().owner(key)).or_default() += bytes;
        }
        sizes
    }

    /// For each node, the bytes that it stores and those that it leads.
    pub(super) fn shares(&self) -> (Vec<u64>, Vec<u64>) {
        let mut stored = vec![0; self.layout.members().len()];
        let mut led = stored.clone();
        for (journal, bytes) in self.sizes() {
            let replicas = self.layout.wanted(PartitionId(journal as u16));
            led[usize::from(replicas[0])] += bytes;
            for node in replicas {
                stored[usize::from(*node)] += bytes;
            }
        }
        (stored, led)
    }

    pub(super) fn view(&self) -> View {
        let member = |placed: &LayoutMember| ViewMember {
            name: Arc::clone(&placed.name),
            peer: Default::default(),
            client: Default::default(),
            actor: ActorId(0),
            dc: Arc::clone(&placed.dc),
            state: State::Up,
            catalog: self.catalog.version(),
        };
        let members = self.layout.members().iter().map(|placed| (placed.id, member(placed)));
        let layout = Some(Arc::clone(&self.layout));
        let catalog = Arc::new(self.catalog.clone());
        let mut view = View::new(NodeId(1), None, layout, catalog, members.collect(), "dc1", None);
        view.conditions.labels.insert(NodeId(1), self.labels.clone());
        view
    }

    pub(super) fn survey(&self) -> Survey {
        let sizes = self.sizes();
        let mut survey = Survey::of(&self.catalog, ID).unwrap();
        let mut journals = self.map().journals();
        journals.extend(self.incoming.keys().chain(self.cancelled.keys()));
        for journal in journals {
            let report = self.report(journal, sizes.get(&journal).copied().unwrap_or(0));
            survey.add(journal, (!self.silent.contains(&journal)).then_some(report));
        }
        survey
    }

    /// Runs one pass a second, and returns all moves.
    pub(super) fn run(&mut self, seconds: u64) -> Vec<Move> {
        (0..seconds).flat_map(|_| self.pass()).collect()
    }

    fn pass(&mut self) -> Vec<Move> {
        self.now += Duration::from_secs(1);
        let view = self.view();
        assert!(self.planner.start_pass(&view));
        let survey = self.survey();
        let mut step = self.planner.on_survey(self.now, &view, survey.clone(), self.split_bytes);
        let moves = loop {
            step = match step {
                Step::Sample(journal) => {
                    let mut report = survey.reports[&journal].clone();
                    report.samples = self.samples(journal);
                    self.planner.on_samples(self.now, Some(report))
                }
                Step::Measure(_, range) => {
                    let page = self.page(&range);
                    self.planner.on_sizes(self.now, Some(page))
                }
                Step::Start(moves) => break moves,
            };
        };
        for planned in &moves {
            self.carry_out(planned);
        }
        moves
    }

    /// Moves a range, and joins it to its new neighbours, as a journal does.
    pub(super) fn carry_out(&mut self, Move { range, source, target, .. }: &Move) {
        assert_eq!(self.map().journals_of(range), [*source].into());
        let mut owners: BTreeMap<Bytes, u32> =
            self.map().ranges().map(|(range, journal)| (range.start, journal)).collect();
        if let Some(end) = &range.end {
            owners.insert(end.clone(), self.map().owner(end));
        }
        owners.retain(|start, _| !range.contains(start));
        owners.insert(range.start.clone(), *target);
        let mut owners: Vec<_> = owners.into_iter().collect();
        owners.dedup_by_key(|(_, journal)| *journal);
        self.version += 1;
        let versions = vec![self.version; owners.len()];
        let ranges = Arc::new(RangeMap::new(owners).unwrap().with_versions(&versions));
        self.apply(&KeyspaceChange::RecordMoves { storage_id: ID, ranges });
    }

    fn calls_of(&self, journal: u32) -> impl Iterator<Item = &(Vec<&'static str>, u64)> {
        self.calls.iter().filter(move |(keys, _)| self.map().owner(keys[0].as_bytes()) == journal)
    }

    fn report(&self, journal: u32, bytes: u64) -> RangeReport {
        let mut report = RangeReport::default();
        report.bytes = Some(bytes);
        report.calls_per_second = self.calls_of(journal).map(|(_, rate)| rate).sum();
        report.incoming = self.incoming.get(&journal).cloned();
        report.cancelled = self.cancelled.get(&journal).cloned();
        report
    }

    /// The calls of one second.
    fn samples(&self, journal: u32) -> Vec<Sample> {
        let mut samples = Vec::new();
        for (keys, rate) in self.calls_of(journal) {
            let mut sample = Sample::default();
            sample.keys = keys.iter().map(|key| Bytes::from(*key)).collect();
            sample.keys.sort();
            samples.extend(vec![sample; *rate as usize]);
        }
        samples
    }

    fn page(&self, range: &Range) -> Sizes {
        let mut keys =
            self.keys.range(range.start.clone()..).take_while(|(key, _)| range.contains(key));
        let mut sizes = Sizes::default();
        for (key, bytes) in keys.by_ref().take(PAGE_KEYS) {
            let mut bucket = Bucket::default();
            bucket.start = key.clone();
            bucket.bytes = *bytes;
            sizes.buckets.push(bucket);
        }
        if keys.next().is_some() {
            sizes.resume_after = sizes.buckets.last().map(|last| last.start.clone());
        }
        sizes
    }
}
