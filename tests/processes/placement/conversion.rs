//! `kvctl keyspace convert`, also while processes die.

use std::path::PathBuf;

use kvorum_client::{GetOptions, Level};
use rustix::process::Signal;
use serde_json::Value;

use super::{
    MIXED, assert_intact, assert_refused, create, entries, import, json, large_entries,
    placement_of, run,
};
use crate::harness::{
    Cluster, Process, SmallDisk, binary, block_on, client, skip_without_privilege, wait_for,
};

const CONVERT: &str = "keyspace convert orders --placement tag --yes";

#[test]
fn conversions_keep_versions_expiry_siblings_and_contexts() {
    let cluster = MIXED.get();
    run(&cluster, "keyspace create carts --mode causal -w all");
    import(&cluster, "carts", &entries());
    let carts = |command: &str| run(&cluster, &format!("-k carts {command}"));
    carts("put {u1}/1 sibling --ttl 1h");
    carts("del {u2}/2");
    let versions = |node: &str| {
        block_on(async {
            let client = client(&cluster, &[node]).in_keyspace("carts");
            let keys = (0..10).map(|n| format!("{{u{n}}}/{n}"));
            let options = GetOptions::new().level(Level::One);
            let results = client.get_many_with(keys, &options).await;
            results.into_iter().map(|got| got.unwrap().versions).collect::<Vec<_>>()
        })
    };
    let before = versions("n1");
    assert_eq!([before[1].len(), before[2].len()], [2, 0]);
    let steps = [("tag", "{u0}/1"), ("single", "{u0}/2"), ("key", "{u0}/3")];
    let contexts = steps.map(|(_, key)| carts(&format!("get {key} --show-context")));
    for ((placement, key), context) in steps.into_iter().zip(contexts) {
        run(&cluster, &format!("keyspace convert carts --placement {placement} --yes"));
        assert_eq!(placement_of(&cluster, "carts"), placement);
        carts(&format!("put {key} merged --context={}", context.trim()));
        assert_eq!(carts(&format!("get {key}")), "merged\n");
        assert_eq!(carts("count"), "99\n");
        for node in ["n1", "n2", "n3"] {
            assert_eq!(versions(node), before, "{placement} on {node}");
        }
    }
}

/// One node is held up at all times, so each phase lasts until the test ends it.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_conversion_survives_the_death_of_kvctl_and_of_a_node_in_each_phase() {
    let mut cluster = held_in_draining();
    crash_n2(&mut cluster, "draining");

    advance_to_copying(&mut cluster);
    crash_n2(&mut cluster, "copying");

    wait_for_phase(&cluster, "copying", |awaited| awaited.iter().all(|name| name != "n4"));
    cluster.node_mut("n4").process().signal(Signal::STOP);
    cluster.node_mut("n3").process().signal(Signal::CONT);
    wait_for_phase(&cluster, "switching", |awaited| awaited == ["n4"]);
    crash_n2(&mut cluster, "switching");
    assert_refused(&cluster, "keyspace convert orders --abort", "switched already");

    let mut repeated = start_kvctl(&cluster);
    cluster.node_mut("n4").kill();
    cluster.node_mut("n4").restart();
    assert!(repeated.wait().success());
    assert_thawed(&cluster, "tag");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_abort_keeps_the_old_placement_and_needs_only_the_voters() {
    let mut cluster = held_in_draining();
    advance_to_copying(&mut cluster);
    cluster.node_mut("n3").kill();
    assert_refused(&cluster, "keyspace convert default --placement tag --yes", "orders --abort");
    let advice = "n3 is down; start or remove it, or run `kvctl keyspace convert orders --abort`";
    wait_for(advice, || run(&cluster, "status -o json").contains(advice).then_some(()));
    run(&cluster, "keyspace convert orders --abort");
    assert_thawed(&cluster, "key");
    let message = assert_refused(&cluster, CONVERT, "n3 is down");
    assert!(!message.contains("will be rejected"), "{message}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_conversion_is_refused_if_its_copy_would_not_fit() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(temp.path(), 200 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let cluster = Cluster::single_in(temp.path(), &["--memory", "64MiB"]);
    import(&cluster, "default", &large_entries(2000));
    run(&cluster, "compact");
    let plan = || {
        block_on(async {
            client(&cluster, &["n1"]).admin().plan_conversion("default", "tag").await
        })
    };
    wait_for("the node has measured the keyspace and the disk", || {
        // That leaves 10 MiB above the reserve. A background compaction may still free more.
        disk.fill(60 << 10);
        plan().err().filter(|error| error.to_string().contains("needs about"))
    });
    assert_refused(&cluster, "keyspace convert default --placement tag --yes", "n1 needs about");
    run(&cluster, "put still writable");
}

/// Starts a conversion that waits for n4, and kills its `kvctl`. That node is too light
/// to get a replica, so the others can copy without it.
fn held_in_draining() -> Cluster {
    let heavy: &[&str] = &["--weight", "1000", "--shards", "2"];
    let mut cluster = Cluster::of(&[heavy; 3], &["--partitions", "8"], None);
    // The first layout could give it a replica by chance. Rebalancing rounds its share down.
    cluster.join(&["--weight", "1"]);
    cluster.wait_until_up(4);
    let light = wait_for("n4 is in the layout", || {
        let layout = json(&cluster, "layout show");
        layout["nodes"].as_array()?.iter().find(|node| node["name"] == "n4").cloned()
    });
    assert_eq!(light["wanted"], 0, "{light}");
    create(&cluster, "orders", "key");
    wait_for("n4 cannot save its state", || std::fs::create_dir(next_state(&cluster)).ok());
    let mut kvctl = start_kvctl(&cluster);
    wait_for_phase(&cluster, "draining", |awaited| awaited == ["n4"]);
    kvctl.kill();
    cluster
}

/// The file that n4 must write before it acts on a decision.
fn next_state(cluster: &Cluster) -> PathBuf {
    cluster.node("n4").data().join("cluster.state.new")
}

/// Leaves n3 paused.
fn advance_to_copying(cluster: &mut Cluster) {
    cluster.node_mut("n3").process().signal(Signal::STOP);
    std::fs::remove_dir(next_state(cluster)).unwrap();
    wait_for_phase(cluster, "copying", |_| true);
}

fn start_kvctl(cluster: &Cluster) -> Process {
    let mut kvctl = binary("kvctl");
    kvctl.args(["-e", &cluster.node("n1").client]).args(CONVERT.split(' '));
    Process::start("kvctl", kvctl)
}

/// `condition` gets the names of the members that have not finished the phase.
fn wait_for_phase(cluster: &Cluster, phase: &str, condition: impl Fn(&[Value]) -> bool) {
    wait_for(&format!("the conversion is held in {phase}"), || {
        let status = json(cluster, "status")["conversion"].take();
        (status["phase"] == phase && condition(status["waiting_for"].as_array()?)).then_some(())
    });
}

/// Checks that the keyspace is read-only, then kills n2 and starts it again.
fn crash_n2(cluster: &mut Cluster, phase: &str) {
    assert_refused(cluster, "-k orders put {u1}/1 lost --timeout 1s", "rejects writes");
    assert_intact(cluster, "orders");
    run(cluster, "put other keyspace --strict --retry --timeout 60s");
    cluster.node_mut("n2").kill();
    cluster.node_mut("n2").restart();
    assert_eq!(json(cluster, "status")["conversion"]["phase"], phase);
}

fn assert_thawed(cluster: &Cluster, placement: &str) {
    assert_eq!(placement_of(cluster, "orders"), placement);
    assert_intact(cluster, "orders");
    run(cluster, "-k orders put {u1}/1 new");
    assert_eq!(run(cluster, "-k orders get {u1}/1"), "new\n");
}
