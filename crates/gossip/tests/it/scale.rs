//! Tests with a few hundred nodes. `examples/gossip_tables.rs` measures 1,000 and more.

use kvorum_gossip::{Config, State};

use crate::network::{Network, id, ms};

#[test]
fn a_change_reaches_three_hundred_nodes_within_ten_rounds() {
    for loss in [0, 20] {
        let mut network = Network::settled(1, 300, Config::default());
        network.loss_percent = loss;
        network.run_rounds(10);
        network.node_mut(7).set("key", *b"value").unwrap();
        let all_know = |network: &Network| {
            (0..300).all(|node| {
                network.node(node).member(&id(7)).is_some_and(|it| it.get("key") == Some(b"value"))
            })
        };
        let taken = network.run_until(ms(2000), "all nodes have the update", all_know);
        println!("at {loss}% loss an update reaches 300 nodes in {taken:?}");
    }
}

#[test]
fn a_crash_among_three_hundred_is_noticed_within_twenty_five_rounds() {
    let mut network = Network::settled(2, 300, Config::default());
    network.kill(9);
    network.run_until(ms(5000), "node 9 is down", |network| {
        network.all_others_see(9, Some(State::Down))
    });
}

#[test]
fn an_idle_node_sends_less_than_twenty_kilobytes_a_second() {
    let mut network = Network::settled(3, 300, Config::default());
    network.counts_traffic = true;
    network.run_for(ms(4000));
    let per_second = network.traffic.bytes / 300 / 4;
    println!("{per_second} bytes/s, the largest message {} bytes", network.traffic.largest);
    assert!(per_second < 20_000, "{per_second} bytes/s");
    assert!(network.traffic.largest < 600, "no ranges are sent while all lists agree");
    assert_eq!(network.log, []);
}
