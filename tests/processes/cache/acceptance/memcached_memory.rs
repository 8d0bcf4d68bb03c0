//! The memory that the memcached port takes on a small node.

use std::thread;

use crate::cache::{Text, noise, start};
use crate::harness::{Node, raise_file_limit, wait_for};

const MIB: u64 = 1 << 20;
const BUDGET_MIB: u64 = 128;

fn memory(node: &Node, counter: &str) -> u64 {
    node.process.as_ref().unwrap().memory(counter)
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn an_idle_connection_takes_a_few_kilobytes() {
    const CONNECTIONS: u64 = 5000;
    raise_file_limit();
    let cluster = start(1, &["--memory", &format!("{BUDGET_MIB}MiB")]);
    let node = cluster.node("n1");
    assert_eq!(Text::connect(node.memcached()).run("set key 0 0 1|a"), "STORED");
    let before = memory(node, "RssAnon");
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        let client = connections.push_mut(Text::connect(node.memcached()));
        assert_eq!(client.run("mg key v"), "VA 1|a");
    }
    let bytes = memory(node, "RssAnon").saturating_sub(before) / CONNECTIONS;
    assert!(bytes <= 5 << 10, "each connection takes {bytes} bytes");
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn the_largest_items_stay_within_the_budget_with_any_command() {
    const CLIENTS: usize = 6;
    let cluster = start(2, &["--memory", &format!("{BUDGET_MIB}MiB")]);
    let largest = noise((BUDGET_MIB * MIB / 16) as usize, 0);
    let half = &largest[..2_000_000];
    let set = format!("set large 0 0 {}|{largest}", largest.len());
    let keys = " k".repeat(40_000) + &" ".repeat(largest.len() - 100_000);
    for commands in [
        set.clone(),
        "get large".to_owned(),
        "gat 1000 large".to_owned(),
        format!("{set}|mg large v"),
        format!("set own@ 0 0 {0}|{half}|append own@ 0 0 {0}|{half}", half.len()),
        "prepend own@ 0 0 1|x|prepend own@ 0 0 1|x".to_owned(),
        format!("get{keys}"),
    ] {
        thread::scope(|scope| {
            for (number, node) in cluster.nodes.iter().cycle().take(CLIENTS).enumerate() {
                let commands = commands.replace('@', &number.to_string());
                scope.spawn(move || {
                    // On a slow machine, the transfer of a large value can time out.
                    wait_for("the commands succeed", || {
                        let replies = Text::connect(node.memcached()).run(&commands);
                        if replies.contains("ERROR") { None } else { Some(()) }
                    });
                });
            }
        });
        for node in &cluster.nodes {
            let peak_mib = node.peak_mib();
            println!("{peak_mib} MiB after {commands:.14}");
            assert!(peak_mib <= BUDGET_MIB * 5 / 4);
        }
    }
}
