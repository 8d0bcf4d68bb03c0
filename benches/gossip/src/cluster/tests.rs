//! Tests of the simulation with each library.

use crate::cluster::Cluster;
use crate::network::Traffic;
use crate::peer::{Micros, Peer, SECOND};
use crate::peers::{chitchat, foca, kvorum};
use crate::variants::Variant;

/// A cluster of ten nodes after a mass start, with 20% message loss.
fn ten<P: Peer>(settings: P::Settings, seed: u64) -> Cluster<P> {
    let mut cluster = Cluster::<P>::new(settings, 10, 11, 0.2, seed);
    (0..10).for_each(|node| cluster.start_after(node, node as Micros * 1000));
    cluster.run(20 * SECOND).unwrap();
    cluster
}

/// Checks that the tracked views match each library's own member list, through a crash, a join and
/// pauses.
fn views_agree<P: Peer>(settings: P::Settings) {
    let mut cluster = ten::<P>(settings, 7);
    let mut seconds = 0;
    let mut agree = |cluster: &mut Cluster<P>, time: u64| {
        for _ in 0..time {
            cluster.run(SECOND).unwrap();
            seconds += 1;
            for (node, there) in cluster.nodes.iter().enumerate() {
                if let Some(there) = there {
                    assert_eq!(
                        there.peer.live(),
                        cluster.views.live(node),
                        "node {node} after {seconds} s"
                    );
                }
            }
        }
    };
    agree(&mut cluster, 20);
    cluster.crash(5);
    cluster.start(10).unwrap();
    agree(&mut cluster, 30);
    [3, 8].into_iter().for_each(|node| cluster.let_pause(node));
    agree(&mut cluster, 60);
    assert!(cluster.views.sees(0) > 2 && cluster.network.traffic.messages > 1000);
}

#[test]
fn tracked_views_match_kvorum() {
    views_agree::<kvorum::Kvorum>(Variant::Kvorum.kvorum());
}

#[test]
fn tracked_views_match_foca() {
    for variant in [Variant::Foca, Variant::FocaIdentity, Variant::Foca200ms] {
        views_agree::<foca::FocaPeer>(variant.foca(10).unwrap());
    }
}

#[test]
fn tracked_views_match_chitchat() {
    views_agree::<chitchat::Chitchat>(Variant::Chitchat200ms.chitchat());
}

#[test]
fn equal_seeds_give_equal_runs() {
    fn traffic<P: Peer>(settings: P::Settings, seed: u64) -> Traffic {
        ten::<P>(settings, seed).network.traffic
    }
    let kvorum = |seed| traffic::<kvorum::Kvorum>(Variant::Kvorum.kvorum(), seed);
    let foca = |seed| traffic::<foca::FocaPeer>(Variant::Foca.foca(10).unwrap(), seed);
    assert!(kvorum(1) == kvorum(1) && kvorum(1) != kvorum(2));
    assert!(foca(1) == foca(1) && foca(1) != foca(2));
}

#[test]
fn chitchat_gossips_at_the_configured_interval() {
    let mut cluster =
        Cluster::<chitchat::Chitchat>::new(Variant::Chitchat.chitchat(), 2, 2, 1.0, 1);
    cluster.start(0).unwrap();
    cluster.start(1).unwrap();
    // All messages are lost, so each node only contacts the other as a seed: once at the start, and
    // in ten more rounds.
    cluster.run(10 * SECOND).unwrap();
    assert_eq!(cluster.network.traffic.messages, 22);
}
