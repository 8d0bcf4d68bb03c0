//! `kvctl` and `kvbench` on placed keyspaces.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use super::{MIXED, assert_intact, assert_refused, create, import, json, run};
use crate::backup::harness::noise;
use crate::harness::{Cluster, assert_success, binary, finish, wait_for};

#[test]
fn range_and_the_bulk_commands_follow_the_placement() {
    let cluster = MIXED.get();
    for placement in ["tag", "single"] {
        create(&cluster, placement, placement);
        assert_intact(&cluster, placement);
        let kvctl = |command: &str| run(&cluster, &format!("-k {placement} {command}"));
        assert_eq!(kvctl("range --prefix {u3} --reverse --limit 2"), "{u3}/9\tv39\n{u3}/8\tv38\n");
        assert_eq!(kvctl("range --from {u3}/4 --to {u3}/6"), "{u3}/4\tv34\n{u3}/5\tv35\n");
        assert_eq!(kvctl("count --prefix {u3}"), "10\n");
        kvctl("del --prefix {u3} --yes");
        assert_eq!(kvctl("range --prefix {u3}"), "");
        assert_eq!(kvctl("count"), "90\n");
    }
    let across_tags = run(&cluster, "-k single range --from {u2}/9 --limit 2");
    assert_eq!(across_tags, "{u2}/9\tv29\n{u4}/0\tv40\n");
    assert_eq!(json(&cluster, "-k single range")["rows"].as_array().unwrap().len(), 90);
}

#[test]
fn refusals_name_their_remedies() {
    let cluster = MIXED.get();
    run(&cluster, "keyspace create feeds --placement tag");
    run(&cluster, "keyspace create bank --mode strong");
    for (command, remedy) in [
        ("range --prefix {u1}", "kvctl keyspace convert default --placement tag"),
        ("-k feeds range", "a complete tag"),
        ("-k feeds range --prefix {u1", "a complete tag"),
        ("-k feeds range --from {u1}/0", "a complete tag"),
        ("-k feeds range --from {u1}/0 --to {u2}/0", "a complete tag"),
        ("keyspace create feeds --placement single", "exists"),
        ("keyspace create locks --mode strong --placement tag", "lww or causal"),
        ("keyspace convert bank --placement single --yes", "lww or causal"),
    ] {
        let message = assert_refused(&cluster, command, remedy);
        assert!(!message.contains("--show-context"), "unrelated advice: {message}");
    }
}

#[test]
fn workload_e_runs_on_placed_keyspaces() {
    let cluster = MIXED.get();
    for placement in ["tag", "single"] {
        let keyspace = format!("ycsb-{placement}");
        run(&cluster, &format!("keyspace create {keyspace} --placement {placement}"));
        let path = cluster.path(&format!("{keyspace}.json"));
        let mut kvbench = binary("kvbench");
        kvbench.args("run --load --workload e --records 100 --value-size 100".split(' '));
        kvbench.args("--clients 2 --ops 100 --warm-up 0s --report".split(' ')).arg(&path);
        kvbench.args(["-k", &keyspace, "-e", &cluster.node("n1").client]);
        assert_success(&finish(kvbench), placement);
        let report: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        assert!(report["ops"] == 100 && report["errors"] == 0, "{report}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn status_names_a_partition_that_is_far_larger() {
    let cluster = Cluster::start(1, &["--partitions", "16", "--replication", "1"]);
    create(&cluster, "feeds", "tag");
    let line = |n: u64| format!("{{star}}/{n}\t{}\n", BASE64_STANDARD.encode(noise(n, 6000)));
    import(&cluster, "feeds", &(0..600).map(line).collect::<String>());
    let partition = &json(&cluster, "-k feeds ring {star}/0")["partition"];
    let warning = format!("partition {partition} of keyspace `feeds` is far larger");
    wait_for(&warning, || run(&cluster, "status -o json").contains(&warning).then_some(()));
}
