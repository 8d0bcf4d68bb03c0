//! Gets, puts and updates without faults.

use super::cluster::*;
use crate::strong::Condition;

#[test]
fn every_node_serves_every_operation() {
    let mut cluster = Cluster::new();
    for (count, node) in (1..).zip([D, B, A, C, E]) {
        let key = &format!("k{node}");
        assert_eq!(cluster.get(node, key), None);
        let version = cluster.put(node, key, "old");
        assert_eq!(cluster.get(node, key).unwrap(), "old");

        let unmet = cluster.update(node, set_if(key, Condition::Absent, "new")).unwrap();
        assert_eq!((unmet.is_applied, unmet.version), (false, version));
        assert_eq!(unmet.current.unwrap(), "old");
        let met = cluster.update(node, set_if(key, Condition::Version(version), "new")).unwrap();
        assert!(met.is_applied && met.version > version, "{met:?}");
        assert_eq!(NODES.map(|node| cluster.get(node, key).unwrap()), ["new"; 5]);

        cluster.call(node, delete(key));
        assert_eq!(NODES.map(|node| cluster.get(node, key)), [const { None }; 5]);
        assert_eq!(sum(cluster.call(node, increment("count"))), count);
    }
    assert_eq!(cluster.leaders(), [A]);
}

#[test]
fn values_survive_restarts_a_lost_disk_and_a_move() {
    let mut cluster = Cluster::led();
    assert_eq!(sum(cluster.call(A, increment("k"))), 1);
    NODES.into_iter().for_each(|node| cluster.restart(node));
    assert_eq!(sum(cluster.call(B, increment("k"))), 2);
    cluster.swap_disk(A, [].into());
    assert_eq!(sum(cluster.call(A, increment("k"))), 3);
    cluster.finish_streaming(A);
    cluster.start_move(B, D);
    assert_eq!(sum(cluster.call(D, increment("k"))), 4);
    cluster.finish_streaming(D);
    assert_eq!(sum(cluster.call(B, increment("k"))), 5);

    cluster.call(A, delete("k"));
    cluster.collect_for(3 * GRACE);
    assert_eq!([A, C, D].map(|node| cluster.stored(node, "k")), [None, None, None]);
}
