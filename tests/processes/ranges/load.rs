//! Splits by load. They take minutes, because a journal must first be busy for one.

mod acceptance {
    use std::thread::{self, sleep};
    use std::time::Duration;

    use crate::harness::{Cluster, Process, REDIS, binary, wait_for};
    use crate::ranges::admin::ranges;
    use crate::redis::harness::{Raw, random, start};

    const FLAGS: [&str; 2] = ["--shards", "1"];
    const SCRIPT: &str = "for i = 1, 20000 do end return redis.call('INCR', KEYS[1])";
    const PIPELINE: usize = 20;
    const BUSY_FOR: Duration = Duration::from_secs(60);

    /// Runs the script on random keys, until the key `stop` exists.
    fn keep_busy(address: &str, seed: usize) {
        let mut client = Raw::connect(address);
        for round in 0_usize.. {
            // Without a pipeline, the thread would mostly wait for the disk.
            for index in 0..PIPELINE {
                let key = format!("visits:{:03}", random((seed, round, index)) % 1000);
                client.send(&["EVAL", SCRIPT, "1", &key]);
            }
            for _ in 0..PIPELINE {
                client.read().integer();
            }
            if client.run("EXISTS stop").integer() == 1 {
                return;
            }
        }
    }

    /// Waits until `autoscale`, for which every node is busy, gives this reason.
    fn decision(cluster: &Cluster, patience: &str, reason: &str) {
        let mut command = binary("kvctl");
        let flags = "autoscale --min 1 --max 2 --operations 50 --dry-run -o json";
        command.args(["-e", &cluster.node("n1").client]).args(flags.split(' '));
        command.args(["--for", patience]);
        let autoscale = Process::start("autoscale", command);
        wait_for(reason, || {
            let event = autoscale.line("");
            println!("{event}");
            event.find(reason)
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_busy_journal_asks_for_a_node_and_gives_it_a_part_of_its_calls() {
        let first = ["--replication", "1", "--redis-placement", "range"];
        let mut cluster = start(1, &[&FLAGS[..], &first].concat());
        let address = cluster.node("n1").redis.clone();
        let clients = [0, 1, 2, 3].map(|seed| {
            let address = address.clone();
            thread::spawn(move || keep_busy(&address, seed))
        });
        decision(&cluster, "1h", "another node would not help");

        sleep(BUSY_FOR);
        let warnings = || cluster.json("n1", &["status"])["warnings"].to_string();
        wait_for("status asks for a node", || warnings().find("all other threads are busy"));
        decision(&cluster, "1s", r#""action":"add""#);

        cluster.join(&[&FLAGS[..], &REDIS].concat());
        cluster.wait_until_up(2);
        sleep(BUSY_FOR);
        wait_for("both nodes serve calls", || {
            let listed = ranges(&cluster, "db0");
            let serves = |node: &str| {
                let mut led = listed.iter().filter(|range| range["leader"] == node);
                led.any(|range| range["calls_per_second"].as_u64() > Some(50))
            };
            if serves("n1") && serves("n2") { Some(()) } else { None }
        });
        Raw::connect(&address).run("SET stop 1");
        for client in clients {
            client.join().unwrap();
        }
    }
}
