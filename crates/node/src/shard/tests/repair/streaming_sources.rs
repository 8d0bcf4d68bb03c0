//! The sources that a recovering node streams from.

use std::collections::BTreeSet;

use super::streaming::{answer_all, progress, recovering_node, with_default};
use crate::shard::tests::bench::*;

#[test]
fn all_other_replicas_are_sources_including_recovering_ones() {
    for recovering in [vec![], vec![2], vec![2, 3]] {
        let mut bench =
            recovering_node(Setup { recovering: recovering.clone(), ..with_default(3) });
        assert_eq!(answer_all(&mut bench), BTreeSet::from([(2, 0), (3, 0)]), "{recovering:?}");
        bench.wait(ms(20));
        assert_eq!(progress(&mut bench).last(), Some(&(1, 1)));
    }
}

#[test]
fn a_down_source_is_postponed_while_other_partitions_stream() {
    let setup = || Setup { layout: Some(four_partitions()), ..with_default(0) };
    let mut bench = recovering_node(Setup { down: vec![2], ..setup() });
    let asked = answer_all(&mut bench);
    assert_eq!(asked, BTreeSet::from([(3, 0), (4, 1), (5, 1), (3, 2)]), "all but node 2");
    bench.wait(ms(3000));
    assert_eq!(bench.sent(), []);
    assert_eq!(progress(&mut bench).last(), Some(&(1, 3)));
    bench.down(&[]);
    bench.wait(ms(1010));
    assert_eq!(answer_all(&mut bench), BTreeSet::from([(2, 0), (2, 2)]));
    bench.wait(ms(20));
    assert_eq!(progress(&mut bench).last(), Some(&(3, 3)));
}

#[test]
fn partitions_are_streamed_side_by_side() {
    let mut bench = recovering_node(Setup { layout: Some(four_partitions()), ..with_default(0) });
    assert_eq!(bench.sent().len(), 3, "one page of each, before any response");
}

#[test]
fn two_shards_share_the_partitions() {
    for (shard, expected) in
        [(0, [(2, 0), (3, 0), (2, 2), (3, 2)].to_vec()), (1, [(4, 1), (5, 1)].to_vec())]
    {
        let setup = Setup { layout: Some(four_partitions()), shard: (shard, 2), ..with_default(0) };
        let mut bench = recovering_node(setup);
        assert_eq!(answer_all(&mut bench), BTreeSet::from_iter(expected.clone()));
        let of = expected.len() as u32 / 2;
        bench.wait(ms(20));
        assert_eq!(progress(&mut bench).last(), Some(&(of, of)));
    }
}

#[test]
fn a_node_that_holds_its_data_alone_has_nothing_to_fetch() {
    let mut bench = recovering_node(Setup { replicas: 1, ..with_default(0) });
    assert_eq!((bench.sent(), progress(&mut bench)), (vec![], vec![]));
}
