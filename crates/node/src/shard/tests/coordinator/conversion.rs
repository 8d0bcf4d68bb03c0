//! What a coordinator must keep and forget when a keyspace is converted.

use std::sync::Arc;

use kvorum_cluster::{Catalog, KeyspaceChange};
use kvorum_quorum::Level;
use kvorum_ring::Placement;

use crate::shard::tests::bench::*;
use crate::{Attempt, Body, ClientOperation, FailureKind};

/// The catalogs of the three phases, and the one after them.
fn phases(catalog: &Catalog) -> Vec<Catalog> {
    let change = KeyspaceChange::Convert { name: "carts".into(), placement: Placement::Tag };
    core::iter::successors(Some(catalog.apply(&change).unwrap().0), Catalog::with_next_phase)
        .collect()
}

fn convert(bench: &mut Bench) {
    bench.update_view(|view| view.catalog = Arc::new(phases(&view.catalog).remove(3)));
}

#[test]
fn copies_are_retired_unless_the_keyspace_has_switched() {
    let abort = KeyspaceChange::AbortConversion { name: "carts".into() };
    let truncate = KeyspaceChange::Truncate { names: vec!["carts".into()] };
    let [_, copying, switching, done] = &phases(&catalog())[..] else { panic!("three phases") };
    let copies = copying.conversion().unwrap().storage_id;
    assert!(!copying.is_retired(copies) && !copying.is_retired(CARTS));
    for change in [&abort, &truncate] {
        let (ended, _) = copying.apply(change).unwrap();
        assert!(ended.is_retired(copies) && ended.conversion().is_none());
        assert_eq!(ended.placement(CARTS), Placement::Key);
    }
    assert!(switching.apply(&abort).is_err());
    assert!(switching.apply(&truncate).unwrap().0.conversion().is_some());
    assert!(done.is_retired(CARTS) && done.storage_id(CARTS) == Some(copies));
}

#[test]
fn a_retry_from_before_is_not_started_because_another_shard_may_have() {
    let mut bench = Bench::node(1);
    bench.ask_in(CARTS, put("k", "v", Level::One));
    bench.sync();
    let first_asked = Some(written(&bench.reply()).0.actor);
    bench.wait(ms(5000));
    convert(&mut bench);
    let mut retry = put("other", "v", Level::All);
    if let ClientOperation::Put { attempt, .. } = &mut retry {
        *attempt = Some(Attempt { id: 7, retried_after_ms: Some(100), first_asked });
    }
    bench.ask_in(CARTS, retry);
    assert_eq!(failure(&bench.reply()).kind, FailureKind::Indeterminate);
}

#[test]
fn a_replica_discards_reads_of_the_old_data_that_finish_late() {
    let key = key("k").under(CARTS);
    let range = kvorum_record::KeyRange::of_partition(CARTS, PARTITION, b"", None);
    let op = their_op(1);
    for read in [
        Body::Read { op, key, known: None, fallback_for: None },
        Body::Scan {
            op,
            range,
            limit_bytes: 1000,
            is_streaming: false,
            order: None,
            skips_as_of_ms: None,
        },
    ] {
        let mut bench = Bench::node(1);
        bench.hold_reads = true;
        bench.peer(2, read);
        convert(&mut bench);
        bench.hold_reads = false;
        bench.release();
        assert!(bench.sent().contains(&(2, Body::ReplicaSetChanged { op })));
    }
}
