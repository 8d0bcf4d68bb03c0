//! Streaming: how a recovering node fetches data from other replicas, and when it reports
//! completion.

use std::collections::BTreeSet;

use kvorum_cluster::{
    Catalog, DEFAULT_KEYSPACE, KeyspaceChange, KeyspaceOptions, PullProgress, Report, StoreError,
};
use kvorum_record::{Digest, KeyRange, KeyspaceId, NodeId, Record, StoredKey};
use kvorum_ring::PartitionId;

use crate::shard::tests::bench::*;
use crate::shard::{Page, ShardInput};
use crate::{Body, FailureKind, Lane, Op};

/// A catalog with only the default keyspace, whose writes need at least `min_write` replicas.
fn only_default(min_write: u8) -> std::sync::Arc<Catalog> {
    let before = catalog();
    let drop = |name: &str| KeyspaceChange::Drop { name: name.into() };
    let options = KeyspaceOptions { min_write: Some(min_write), ..KeyspaceOptions::default() };
    let alter =
        KeyspaceChange::Alter { name: kvorum_cluster::DEFAULT_KEYSPACE_NAME.into(), options };
    let changes = [drop("carts"), drop("codes"), alter];
    changes
        .iter()
        .fold(Catalog::clone(&before), |catalog, change| catalog.apply(change).unwrap().0)
        .into()
}

/// A harness in which node 1 is recovering.
pub(in crate::shard::tests) fn recovering_node(setup: Setup) -> Bench {
    let mut bench = Bench::new(Setup { recovering: [vec![1], setup.recovering].concat(), ..setup });
    bench.handle(ShardInput::Started);
    bench
}

pub(in crate::shard::tests) fn with_default(min_write: u8) -> Setup {
    Setup { catalog: only_default(min_write), ..Setup::default() }
}

/// Takes the only page request.
pub(in crate::shard::tests) fn page(bench: &mut Bench) -> (u64, Op, KeyRange) {
    let sent = bench.sent_in_lanes();
    let [(node, Lane::Bulk, Body::Scan { op, range, is_streaming: true, .. })] = &sent[..] else {
        panic!("expected one page request, not {sent:?}")
    };
    (*node, *op, range.clone())
}

fn page_of(op: Op, rows: Vec<(StoredKey, Record)>, more: bool) -> Body {
    let digest = Some(Digest::of_rows(&rows));
    Body::ScanReply { op, rows, more, digest, has_skipped: false }
}

/// Responds to every request with an empty page. Returns the queried nodes and partitions.
pub(in crate::shard::tests) fn answer_all(bench: &mut Bench) -> BTreeSet<(u64, u16)> {
    let mut asked = BTreeSet::new();
    loop {
        let mut in_flight = BTreeSet::new();
        for (node, message) in bench.sent() {
            let Body::Scan { op, range, .. } = message else { return asked };
            let (_, partition) = range.place().unwrap();
            assert!(in_flight.insert(partition), "one page of a partition at a time");
            asked.insert((node, partition.0));
            bench.peer(node, page_of(op, vec![], false));
        }
        if in_flight.is_empty() {
            return asked;
        }
    }
}

pub(in crate::shard::tests) fn progress(bench: &mut Bench) -> Vec<(u32, u32)> {
    let reported = |report| match report {
        Report::Pull { progress: PullProgress { pulled, of, .. }, .. } => Some((pulled, of)),
        _ => None,
    };
    bench.reports().into_iter().filter_map(reported).collect()
}

#[test]
fn the_next_page_is_requested_once_the_previous_one_is_durable() {
    let mut bench = recovering_node(with_default(3));
    let (node, op, _) = page(&mut bench);
    bench.store.insert(key("b"), record(5, "newer here"));
    let theirs = |name: &str, offset| (key(name), record(offset, "theirs"));
    let rows = vec![theirs("a", 0), theirs("b", 0), theirs("c", 9)];
    bench.store.insert(key("c"), record(5, "older here"));
    bench.peer(node, page_of(op, rows, true));
    assert_eq!((bench.sent(), bench.log.len()), (vec![], 2), "older entries change nothing");
    bench.sync_some(1);
    assert_eq!(bench.sent(), []);
    bench.sync();
    // Wait for the rate limit.
    bench.wait(ms(1));
    let (again, _, range) = page(&mut bench);
    assert_eq!(
        (again, range),
        (node, KeyRange::of_partition(DEFAULT_KEYSPACE, PARTITION, &[], Some(b"c")))
    );
    assert_eq!(bench.store[&key("b")], record(5, "newer here"));
    assert_eq!(bench.store[&key("c")], record(9, "theirs"));
    assert_eq!(progress(&mut bench), [(0, 1)]);
}

/// Its rows cannot be stored, so the stream would ask for them for as long as the source has any.
#[test]
fn a_stream_skips_a_keyspace_that_is_truncated_meanwhile() {
    let mut bench = recovering_node(with_default(3));
    let (node, op, _) = page(&mut bench);
    let truncate =
        KeyspaceChange::Truncate { names: vec![kvorum_cluster::DEFAULT_KEYSPACE_NAME.into()] };
    bench.update_view(|view| view.catalog = view.catalog.apply(&truncate).unwrap().0.into());
    bench.peer(node, page_of(op, vec![(key("a"), record(0, "old"))], true));
    bench.sync();
    bench.wait(ms(9000));
    for (node, message) in bench.sent() {
        if let Body::Scan { op, range, .. } = message {
            assert_ne!(range.place(), Some((DEFAULT_KEYSPACE, PARTITION)));
            bench.peer(node, page_of(op, vec![], false));
        }
    }
    answer_all(&mut bench);
    assert_eq!(progress(&mut bench).last(), Some(&(1, 1)));
}

#[test]
fn a_corrupt_foreign_or_unsorted_page_is_discarded() {
    let rows = || vec![(key("a"), record(0, "v")), (key("b"), record(0, "v"))];
    let elsewhere = StoredKey::new(KeyspaceId(9), PARTITION, b"a");
    type Spoil<'a> = Box<dyn Fn(Op) -> Body + 'a>;
    let foreign = vec![(elsewhere, record(0, "v"))];
    let pages: [Spoil<'_>; 6] = [
        Box::new(|op| Body::ScanReply {
            op,
            rows: rows(),
            more: false,
            digest: Some(Digest([0; 16])),
            has_skipped: false,
        }),
        Box::new(|op| Body::ScanReply {
            op,
            rows: rows(),
            more: false,
            digest: None,
            has_skipped: false,
        }),
        Box::new(|op| page_of(op, foreign.clone(), false)),
        Box::new(|op| page_of(op, rows().into_iter().rev().collect(), false)),
        Box::new(|op| page_of(op, [rows(), rows()].concat(), false)),
        Box::new(|op| page_of(op, vec![], true)),
    ];
    for spoilt in &pages {
        let mut bench = recovering_node(with_default(3));
        let (node, op, range) = page(&mut bench);
        bench.peer(node, spoilt(op));
        assert_eq!((bench.log.len(), bench.sent()), (0, vec![]));
        bench.wait(ms(1001));
        let (again, op, same) = page(&mut bench);
        assert_eq!((again, same), (node, range), "the page is requested again");
        bench.peer(node, page_of(op, rows(), false));
        bench.sync();
        assert_eq!(bench.pairs(), rows());
    }
}

#[test]
fn a_duplicate_or_misdirected_response_is_ignored() {
    let mut bench = recovering_node(with_default(3));
    let (node, op, _) = page(&mut bench);
    assert_eq!(node, 2);
    let rows = vec![(key("a"), record(0, "v"))];
    bench.peer(3, page_of(op, rows.clone(), false));
    assert_eq!(bench.log.len(), 0);
    bench.peer(2, page_of(op, rows, false));
    bench.peer(2, page_of(op, vec![(key("z"), record(0, "v"))], false));
    bench.sync();
    assert_eq!(bench.pairs().len(), 1);
}

#[test]
fn a_lost_page_is_requested_again() {
    type Fail = fn(&mut Bench, u64, Op);
    let ways: [Fail; 4] = [
        |bench, node, op| bench.reject(node, op),
        |bench, node, op| bench.handle(ShardInput::Unsent { to: NodeId(node), op }),
        |bench, node, _| bench.handle(ShardInput::PeerLost(NodeId(node))),
        |bench, _, _| bench.wait(ms(10_000)),
    ];
    for fail in ways {
        let mut bench = recovering_node(with_default(3));
        let (node, op, range) = page(&mut bench);
        fail(&mut bench, node, op);
        assert_eq!(bench.sent(), []);
        bench.wait(ms(1010));
        let (again, _, same) = page(&mut bench);
        assert_eq!((again, same), (node, range));
    }
}

#[test]
fn completion_is_reported_until_the_cluster_records_it() {
    let mut bench = recovering_node(with_default(3));
    answer_all(&mut bench);
    bench.reports();
    bench.wait(ms(2100));
    let reported = bench.reports();
    assert!(reported.len() > 1, "reports may be lost");
    for report in reported {
        let Report::Pull { progress, filled, .. } = report else { panic!("{report:?}") };
        assert_eq!((progress.pulled, progress.of, filled), (1, 1, vec![(PARTITION, ROW)]));
    }
    bench.update_view(|view_spec| view_spec.recovering.clear());
    bench.wait(ms(5000));
    assert_eq!((bench.reports(), bench.sent()), (vec![], vec![]));
}

#[test]
fn streaming_restarts_when_a_source_loses_data() {
    let mut bench = recovering_node(with_default(3));
    let (node, op, _) = page(&mut bench);
    assert_eq!(node, 2);
    bench.peer(2, page_of(op, vec![], false));
    let (node, op, _) = page(&mut bench);
    assert_eq!(node, 3);
    bench.update_view(|view_spec| {
        (view_spec.recovering, view_spec.row) = (vec![1, 3], kvorum_record::RowVersion(2));
    });
    assert_eq!(page(&mut bench).0, 2, "node 2 may have since received writes that node 3 lost");
    bench.peer(3, page_of(op, vec![(key("a"), record(0, "v"))], false));
    assert_eq!(bench.log.len(), 0, "the response belongs to the old session");
}

#[test]
fn a_partition_is_not_complete_until_its_appends_are_durable() {
    let mut bench = recovering_node(with_default(3));
    bench.peer(2, their_write(1, key("k"), record(0, "v")));
    let filled = |bench: &mut Bench| {
        bench.wait(ms(50));
        let mut reported = bench.reports().into_iter().filter_map(|report| match report {
            Report::Pull { filled, .. } => Some(filled.len()),
            _ => None,
        });
        reported.next_back()
    };
    while let Some((node, Body::Scan { op, .. })) = bench.sent().first() {
        bench.peer(*node, page_of(*op, vec![], false));
    }
    assert_eq!(filled(&mut bench), Some(0));
    bench.sync();
    assert_eq!(filled(&mut bench), Some(1));
}

#[test]
fn streaming_respects_the_rate_limit() {
    let limits = crate::Limits { pull_bytes_per_second: 1000, ..crate::Limits::default() };
    let mut bench = recovering_node(Setup { limits, ..with_default(3) });
    let (node, op, _) = page(&mut bench);
    let row = (key("a"), record(0, &"x".repeat(1000)));
    bench.peer(node, page_of(op, vec![row], true));
    bench.sync();
    bench.wait(ms(1000));
    assert_eq!(bench.sent(), []);
    bench.wait(ms(100));
    page(&mut bench);
}

#[test]
fn steps_shrink_under_overload_and_then_grow_again() {
    let mut bench = recovering_node(with_default(3));
    let step = |bench: &mut Bench| {
        let asked = bench.sent().into_iter().find_map(|(node, message)| match message {
            Body::Scan { op, limit_bytes, is_streaming: true, .. } => Some((node, op, limit_bytes)),
            _ => None,
        });
        asked.expect("the next page is requested")
    };
    let (mut node, mut op, large) = step(&mut bench);
    crate::shard::tests::background::overload(&mut bench);
    let mut sizes = Vec::new();
    for number in 10..20 {
        bench.peer(node, page_of(op, vec![(key(&number.to_string()), record(0, "v"))], true));
        bench.sync();
        bench.wait(ms(100));
        let size;
        (node, op, size) = step(&mut bench);
        sizes.push(size);
    }
    // A replica is missing, so the stream has four times the minimum.
    assert_eq!((sizes[0], sizes[9], large), (128 << 10, large, 256 << 10));
}

#[test]
fn an_entry_that_fails_to_merge_is_fetched_again() {
    let mut bench = recovering_node(with_default(3));
    let (node, op, range) = page(&mut bench);
    bench.hold_reads = true;
    let rows = vec![(key("a"), record(0, "v")), (key("b"), record(0, "v"))];
    bench.peer(node, page_of(op, rows.clone(), false));
    bench.fail_load(StoreError::Corruption("bad block".into()));
    bench.release();
    bench.sync();
    assert_eq!(bench.sent(), []);
    bench.wait(ms(1010));
    let (_, op, same) = page(&mut bench);
    assert_eq!(same, range);
    bench.peer(node, page_of(op, rows.clone(), false));
    while !bench.held.is_empty() {
        bench.release();
    }
    bench.sync();
    assert_eq!(bench.pairs(), rows);
    bench.wait(ms(10));
    answer_all(&mut bench); // The other replica has nothing more.
    bench.wait(ms(1000));
    assert_eq!(progress(&mut bench).last(), Some(&(1, 1)));
}

#[test]
fn a_recovering_node_serves_resync_scans() {
    let range = KeyRange::of_partition(DEFAULT_KEYSPACE, PartitionId(0), &[], None);
    let mut bench = recovering_node(with_default(3));
    bench.sent();
    bench.store.insert(key("a"), record(0, "v"));
    let scan = |is_streaming| Body::Scan {
        op: their_op(1),
        range: range.clone(),
        limit_bytes: 1000,
        is_streaming,
        order: None,
        skips_as_of_ms: None,
    };
    bench.peer(2, scan(true));
    let Page { rows, more } = Page { rows: vec![(key("a"), record(0, "v"))], more: false };
    let digest = Some(Digest::of_rows(&rows));
    assert_eq!(
        bench.sent(),
        [(2, Body::ScanReply { op: their_op(1), rows, more, digest, has_skipped: false })]
    );
    bench.peer(2, scan(false));
    let sent = bench.sent();
    let [(2, Body::Refused { failure, .. })] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(failure.kind, FailureKind::Rejected);
}
