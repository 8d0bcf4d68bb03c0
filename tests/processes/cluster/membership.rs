//! Membership: timely failure detection, prompt detection of returning nodes, and `kvctl status
//! --watch`.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::harness::{Cluster, Process, binary, wait_for};

/// The maximum time to detect a failure.
const DETECTION_BOUND: Duration = Duration::from_secs(5);
/// The size of a large cluster. Its bounds follow: the time for membership to converge, and the
/// share of a core that each idle node may use.
const MANY: usize = 30;
const MANY_BOUNDS: (Duration, f64) = (Duration::from_secs(15), 0.05);

/// Waits until all `witnesses` see `node` in `state`, and returns the elapsed time.
fn until(cluster: &Cluster, witnesses: &[&str], node: &str, state: &str) -> Duration {
    let start = Instant::now();
    let wanted = (node.to_owned(), state.to_owned());
    for witness in witnesses {
        wait_for(&format!("{witness} sees {node} {state}"), || {
            cluster.states(witness)?.contains(&wanted).then_some(())
        });
    }
    start.elapsed()
}

fn watch(cluster: &Cluster, nodes: &[&str], flags: &[&str]) -> Process {
    let endpoints: Vec<&str> =
        nodes.iter().map(|name| cluster.node(name).client.as_str()).collect();
    let mut command = binary("kvctl");
    command.args(["-e", &endpoints.join(","), "status", "--watch"]).args(flags);
    Process::start("kvctl", command)
}

/// How long all nodes took to see a member go down, and come up again.
struct Detection {
    down: Duration,
    up: Duration,
}

fn crash_and_restart(cluster: &mut Cluster) -> Detection {
    cluster.node_mut("n3").kill();
    let down = until(cluster, &["n1", "n2"], "n3", "down");
    cluster.node_mut("n3").restart();
    Detection { down, up: until(cluster, &["n1", "n2", "n3"], "n3", "up") }
}

fn pause_and_resume(cluster: &mut Cluster) -> Detection {
    cluster.node_mut("n3").process().signal(Signal::STOP);
    let down = until(cluster, &["n1", "n2"], "n3", "down");
    cluster.node_mut("n3").process().signal(Signal::CONT);
    Detection { down, up: until(cluster, &["n1", "n2"], "n3", "up") }
}

#[test]
fn a_crash_and_a_restart_are_detected() {
    let mut cluster = Cluster::start(3, &["--engine", "memory"]);
    crash_and_restart(&mut cluster);
    assert!(
        cluster.node("n1").metric("kvorum_member_events_total") >= 4.0,
        "joined twice, down, restarted, up"
    );
    assert!(cluster.node("n1").metric("kvorum_gossip_bytes_total") > 0.0);
    assert_eq!(cluster.node("n1").metric("kvorum_members"), 3.0);
    assert_eq!(cluster.node("n1").metric("kvorum_peer_refusals_total"), 0.0);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_pause_and_a_resume_are_detected() {
    pause_and_resume(&mut Cluster::start(3, &["--engine", "memory"]));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stopped_node_stays_a_member_and_the_others_keep_serving() {
    let mut cluster = Cluster::start(3, &["--engine", "memory"]);
    cluster.node_mut("n3").process().signal(Signal::TERM);
    assert!(cluster.node_mut("n3").process().wait().success());
    cluster.node_mut("n3").process = None;
    for n in 0..10 {
        cluster.run("n1", &["put", &format!("k{n}"), "v"]);
        cluster.run("n2", &["get", &format!("k{n}")]);
    }
    until(&cluster, &["n1", "n2"], "n3", "down");
    cluster.node_mut("n3").restart();
    cluster.wait_until_up(3);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn status_watch_reports_changes_and_fails_over() {
    let mut cluster = Cluster::start(3, &["--engine", "memory"]);
    let json = watch(&cluster, &["n1", "n2"], &["-o", "json"]);
    let lines = watch(&cluster, &["n1"], &[]);
    let mut present: Vec<serde_json::Value> =
        (0..3).map(|_| serde_json::from_str(&json.line("{")).unwrap()).collect();
    present.sort_by_key(|event| event["name"].to_string());
    for (event, name) in present.iter().zip(["n1", "n2", "n3"]) {
        assert_eq!(
            (&event["name"], &event["event"], &event["to"]),
            (&name.into(), &"present".into(), &"up".into())
        );
        assert!(
            event["at"].is_u64() && event["from"].is_null() && event["id"].is_string(),
            "{event}"
        );
        assert_eq!(event["seen_by"], "n1");
    }
    // Skips events until the expected one.
    let next = |name: &str, to: &str| {
        wait_for(&format!("{name} {to} is reported"), || {
            let event: serde_json::Value = serde_json::from_str(&json.line("{")).unwrap();
            (event["name"] == name && event["to"] == to).then_some(event)
        })
    };
    let wait_for_line = |part: &str| {
        wait_for(&format!("{part} is reported"), || {
            let line = lines.line("");
            assert!(
                line.is_char_boundary(8)
                    && line[..8].bytes().filter(|byte| *byte == b':').count() == 2,
                "{line}"
            );
            line.contains(part).then_some(())
        });
    };
    wait_for_line(" n3 is up (seen by n1)");
    cluster.node_mut("n3").kill();
    let down = next("n3", "down");
    assert_eq!((&down["event"], &down["seen_by"]), (&"changed".into(), &"n1".into()));
    cluster.node_mut("n3").restart();
    assert_eq!(next("n3", "up")["from"], "down");
    wait_for_line("-> down (seen by n1)");
    wait_for_line(" n3 down -> up (seen by n1)");
    // The watched node dies, and another node reports that.
    cluster.node_mut("n1").kill();
    assert_eq!(next("n1", "down")["seen_by"], "n2");
    cluster.node_mut("n1").restart();
    next("n1", "up");
    assert_eq!(json.interrupt(), Some(0), "Ctrl-C is the normal way to exit");

    // The only endpoint died, so `kvctl` switched to another member that it knew.
    wait_for_line(" n1 ");
    assert_eq!(lines.interrupt(), Some(0));
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn failures_and_returns_are_detected_promptly() {
        let start = || Cluster::start(3, &["--engine", "memory"]);
        let Detection { down, up } = crash_and_restart(&mut start());
        eprintln!("kill -9: down for all after {down:?}, and up {up:?} after it was ready");
        assert!(down < DETECTION_BOUND && up < Duration::from_secs(2));
        let Detection { down, up } = pause_and_resume(&mut start());
        eprintln!("SIGSTOP: down for all after {down:?}, and up {up:?} after SIGCONT");
        assert!(down < DETECTION_BOUND && up < DETECTION_BOUND);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_large_cluster_converges_in_time_and_idles_cheaply() {
        let flags = ["--engine", "memory", "--memory", "64MiB", "--shards", "1"];
        // Waiting for other tests to end must not count as time to converge.
        crate::harness::run_alone();
        let start = Instant::now();
        let mut cluster = Cluster::start_concurrently(MANY, &flags);
        wait_for("all are up for all", || {
            let seen =
                |node: &crate::harness::Node| node.metric_with("kvorum_members", "state=\"up\"");
            cluster.nodes.iter().all(|node| seen(node) == Some(MANY as f64)).then_some(())
        });
        let formed = start.elapsed();
        cluster.wait_until_up(MANY);
        let ready = start.elapsed();
        // Let the cluster settle, then measure its idle cost.
        std::thread::sleep(Duration::from_secs(10));
        let used = |cluster: &mut Cluster| -> Vec<Duration> {
            cluster.nodes.iter_mut().map(|node| node.process().cpu_time()).collect()
        };
        let gossip = |cluster: &Cluster| -> f64 {
            cluster
                .nodes
                .iter()
                .filter_map(|node| node.metric_with("kvorum_gossip_bytes_total", "way=\"sent\""))
                .sum()
        };
        let (before, sent_before, began) = (used(&mut cluster), gossip(&cluster), Instant::now());
        std::thread::sleep(Duration::from_secs(10));
        let (after, sent, span) = (used(&mut cluster), gossip(&cluster), began.elapsed());
        let shares: Vec<f64> = after
            .iter()
            .zip(before)
            .map(|(after, before)| (*after - before).as_secs_f64() / span.as_secs_f64())
            .collect();
        let (most, mean) =
            (shares.iter().copied().fold(0.0, f64::max), shares.iter().sum::<f64>() / MANY as f64);
        let bytes = (sent - sent_before) / span.as_secs_f64() / MANY as f64;
        eprintln!(
            "{MANY} nodes: converged after {formed:.1?}, all ready after {ready:.1?}; idle CPU per \
             node: mean {:.2}%, max {:.2}% of a core; gossip per node: {bytes:.0} B/s",
            100.0 * mean,
            100.0 * most
        );
        assert!(formed < MANY_BOUNDS.0, "{formed:?}");
        assert!(most < MANY_BOUNDS.1, "{shares:?}");
    }
}
