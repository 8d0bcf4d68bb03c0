//! A range over a million tombstones.

use std::time::Duration;

use kvorum_client::RangeOptions;

use super::run;
use crate::harness::{Cluster, block_on, client};
use crate::replication::gc::wait_until_absent;

const MEMORY_MIB: u64 = 64;
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_range_over_a_million_tombstones_keeps_its_deadlines_and_the_memory_budget() {
    let memory = format!("{MEMORY_MIB}MiB");
    let mut cluster = Cluster::start(1, &["--memory", &memory, "--replication", "1"]);
    restart_with_grace(&mut cluster, "1d");
    run(&cluster, "keyspace create queue --placement single");
    run(&cluster, "-k queue put a first");
    run(&cluster, "-k queue put z last");
    block_on(async {
        let client = client(&cluster, &["n1"]).in_keyspace("queue");
        for batch in 0..1000 {
            let keys = (0..1000).map(|n| format!("k{batch:03}{n:03}"));
            for deleted in client.delete_many(keys).await {
                deleted.unwrap();
            }
        }
    });
    assert!(read_both_ways(&mut cluster) > 20, "tombstones count towards a page");

    restart_with_grace(&mut cluster, "10s");
    wait_until_absent(&cluster, "queue", "k999999");
    read_both_ways(&mut cluster);
    run(&cluster, "compact");
    read_both_ways(&mut cluster);
}

fn restart_with_grace(cluster: &mut Cluster, grace: &str) {
    let node = cluster.node_mut("n1");
    node.stop();
    node.variables = vec![("KVORUM_GC_GRACE", grace.to_owned())];
    node.restart();
    cluster.wait_until_up(1);
}

/// Returns the number of pages.
fn read_both_ways(cluster: &mut Cluster) -> usize {
    let mut pages = 0;
    block_on(async {
        let client = client(cluster, &["n1"]).in_keyspace("queue");
        let forward = RangeOptions::new().limit(2_u64).timeout(PAGE_TIMEOUT);
        for (options, expected) in [(forward.clone(), ["a", "z"]), (forward.reverse(), ["z", "a"])]
        {
            let mut range = client.range(options);
            let mut keys = Vec::new();
            let mut position = None;
            while let Some(page) = range.next_page().await.unwrap() {
                assert!(page.next.is_none() || page.next != position, "stuck at {position:?}");
                position = page.next;
                keys.extend(page.rows.into_iter().map(|typed| typed.row.key));
                pages += 1;
            }
            assert_eq!(keys, expected);
        }
    });
    let peak_mib = cluster.node_mut("n1").process().memory("VmHWM") >> 20;
    println!("{pages} pages, with at most {peak_mib} MiB");
    assert!(peak_mib <= MEMORY_MIB * 5 / 4);
    pages
}
