//! Cleanup by range deletes, on a node whose partition has moved away.

use kvorum_cluster::StoreError;
use kvorum_quorum::Level;
use kvorum_record::RowVersion;

use crate::Body;
use crate::shard::tests::bench::*;
use crate::shard::{RangeDelete, ShardInput};

/// Node 1 after it has lost its partition, with one write in the log.
fn moved_away() -> Bench {
    let mut bench = Bench::node(1);
    bench.shard.reconfigure(|options| options.version_cache_bytes = 1 << 10);
    bench.holds_range_deletes = true;
    bench.handle(ShardInput::Started);
    bench.peer(2, their_write(1, key("a"), record(1, "v")));
    bench.update_view(|it| (it.layout, it.row) = (Some(without_the_first()), RowVersion(2)));
    bench
}

fn requested(bench: &mut Bench) -> RangeDelete {
    bench.sync();
    bench.wait(ms(8000));
    bench.sent();
    bench.range_delete.take().expect("cleanup has started")
}

fn complete(bench: &mut Bench, delete: &RangeDelete) {
    let response = bench.delete_ranges(delete);
    bench.handle(response);
}

#[test]
fn a_partition_is_dropped_at_once_after_earlier_appends_are_durable() {
    let mut bench = moved_away();
    bench.wait(ms(8000));
    assert_eq!(bench.range_delete.take(), None);
    let delete = requested(&mut bench);
    complete(&mut bench, &delete);
    bench.wait(ms(8000));
    assert_eq!((bench.pairs(), bench.erased.len()), (vec![], 0));
    assert_eq!(bench.range_delete.take(), None, "empty keyspaces are skipped");
}

#[test]
fn a_failed_range_delete_is_retried() {
    let mut bench = moved_away();
    let first = requested(&mut bench);
    let result = Err(StoreError::Io("no".into()));
    bench.handle(ShardInput::RangesDeleted { op: first.op, result });
    assert_eq!(requested(&mut bench).ranges, first.ranges);
}

#[test]
fn a_returning_partition_rejects_writes_until_its_range_delete_is_done() {
    let mut bench = moved_away();
    let delete = requested(&mut bench);
    bench.update_view(|it| (it.layout, it.row) = (Some(layout(3, false)), RowVersion(3)));
    // The first is still stored, but acknowledging it would be wrong as well.
    for record in [record(1, "v"), record(2, "w")] {
        bench.peer(2, their_write(2, key("a"), record));
        assert!(matches!(bench.sent()[..], [(2, Body::Refused { .. })]));
    }
    bench.ask(put("b", "v", Level::One));
    assert_eq!(failure(&bench.reply()).kind, crate::FailureKind::Rejected);
    assert_eq!(bench.log.len(), 0);

    complete(&mut bench, &delete);
    bench.peer(2, their_write(3, key("a"), record(2, "w")));
    bench.sync();
    bench.wait(ms(8000));
    assert_eq!(bench.range_delete.take(), None);
    assert_eq!(bench.pairs(), [(key("a"), record(2, "w"))]);
}
