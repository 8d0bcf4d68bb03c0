mod merges;
mod model;

use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{Catalog, DEFAULT_KEYSPACE, Layout, LayoutMember};
use kvorum_journal::{Bucket, RangeMap};
use kvorum_record::{NodeId, Secret};
use kvorum_ring::{Partitions, Replication};

use super::*;

const SPLIT_BYTES: u64 = 1000;

/// One node with all partitions.
fn view(partitions: u32) -> View {
    let id = NodeId(1);
    let me = LayoutMember { id, name: "n1".into(), dc: "dc1".into(), rack: "r".into(), weight: 1 };
    let rows = vec![vec![0]; partitions as usize];
    let pending = vec![Vec::new(); partitions as usize];
    let partitions = Partitions::new(partitions).unwrap();
    let layout =
        Layout::from_parts(1, Replication::PerCentre(1), vec![me], partitions, rows, pending);
    let catalog = Arc::new(Catalog::found(Secret([7; 32])));
    View::new(id, None, Some(Arc::new(layout.unwrap())), catalog, BTreeMap::new(), "dc1", None)
}

/// Journal 0, which owns all keys. They are `k00`, `k01` and so on, and have these sizes.
struct Journal(Vec<u64>);

impl Journal {
    fn report(&self) -> RangeReport {
        let mut report = RangeReport::default();
        report.bytes = Some(self.0.iter().sum());
        report
    }

    fn survey(&self) -> Survey {
        let ranges = RangeMap::new(vec![(Bytes::new(), 0)]).unwrap();
        let mut survey = Survey::new(DEFAULT_KEYSPACE, DEFAULT_KEYSPACE, ranges);
        assert_eq!(survey.unasked(), [0]);
        survey.add(0, Some(self.report()));
        survey
    }

    /// A page of four keys.
    fn sizes(&self, range: &Range) -> Sizes {
        let keys = self.0.iter().enumerate();
        let keys = keys.map(|(index, bytes)| (Bytes::from(format!("k{index:02}")), *bytes));
        let keys: Vec<_> = keys.filter(|(key, _)| range.contains(key)).collect();
        let mut sizes = Sizes::default();
        for (key, bytes) in keys.iter().take(4) {
            let mut bucket = Bucket::default();
            bucket.start = key.clone();
            bucket.bytes = *bytes;
            sizes.buckets.push(bucket);
        }
        if keys.len() > 4 {
            sizes.resume_after = Some(keys[3].0.clone());
        }
        sizes
    }

    /// Returns the moves, and the number of pages that were measured for them.
    fn plan(&self, planner: &mut Planner, view: &View, now: Duration) -> (Vec<Move>, usize) {
        let mut step = planner.on_survey(now, view, self.survey(), SPLIT_BYTES);
        let mut pages = 0;
        loop {
            step = match step {
                Step::Sample(_) => planner.on_samples(now, Some(self.report())),
                Step::Measure(_, range) => {
                    pages += 1;
                    planner.on_sizes(now, Some(self.sizes(&range)))
                }
                Step::Start(moves) => return (moves, pages),
            };
        }
    }
}

#[test]
fn a_large_journal_gives_a_piece_away_without_being_read_in_full() {
    let planner = &mut Planner::default();
    assert_eq!(Journal(vec![50; 20]).plan(planner, &view(4), Duration::ZERO), (Vec::new(), 0));
    let (moves, pages) = Journal(vec![50; 80]).plan(planner, &view(64), Duration::ZERO);
    let [planned] = &moves[..] else { panic!("{moves:?}") };
    assert_eq!((planned.source, planned.bytes), (0, SPLIT_BYTES / 4 * 3));
    assert!(planned.target != 0 && pages < 10, "{planned:?} after {pages} pages");
}

#[test]
fn a_journal_that_cannot_be_split_has_an_obstacle_and_rests() {
    let planner = &mut Planner::default();
    let one_large_key = Journal(vec![1, 5000, 1]);
    let obstacles = |planner: &Planner| Vec::from_iter(planner.obstacles().map(|(.., why)| why));
    assert_eq!(one_large_key.plan(planner, &view(4), Duration::ZERO), (Vec::new(), 1));
    assert_eq!(obstacles(planner), [Obstacle::OneKey]);
    assert_eq!(one_large_key.plan(planner, &view(4), RETRY_AFTER / 2), (Vec::new(), 0));
    Journal(vec![1]).plan(planner, &view(4), RETRY_AFTER);
    assert_eq!(obstacles(planner), []);
}

#[test]
fn a_journal_that_does_not_answer_is_asked_again_at_once() {
    let planner = &mut Planner::default();
    let journal = Journal(vec![50; 80]);
    let now = Duration::ZERO;
    assert_eq!(planner.on_survey(now, &view(4), journal.survey(), SPLIT_BYTES), Step::Sample(0));
    assert!(matches!(planner.on_samples(now, Some(journal.report())), Step::Measure(0, _)));
    assert_eq!(planner.on_sizes(now, None), Step::Start(Vec::new()));
    assert_eq!(journal.plan(planner, &view(4), now).0.len(), 1);
}
