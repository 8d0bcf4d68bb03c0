//! `kvctl` and `kvbench` on placed keyspaces.

use kvorum_client::ScanOptions;
use serde_json::Value;

use super::{MIXED, assert_intact, assert_refused, create, import, json, large_entries, run};
use crate::harness::{Cluster, assert_success, binary, block_on, client, finish, wait_for};

#[test]
fn range_and_the_bulk_commands_follow_the_placement() {
    let cluster = MIXED.get();
    for placement in ["tag", "single"] {
        create(&cluster, placement, placement);
        assert_intact(&cluster, placement);
        let kvctl = |command: &str| run(&cluster, &format!("-k {placement} {command}"));
        assert_eq!(kvctl("range --prefix {u3} --reverse --limit 2"), "{u3}/9\tv39\n{u3}/8\tv38\n");
        assert_eq!(kvctl("range --from {u3}/4 --to {u3}/6"), "{u3}/4\tv34\n{u3}/5\tv35\n");
        assert_eq!(kvctl("range --prefix {u3} --reverse --limit 1 --after="), "{u3}/9\tv39\n");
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
        ("-k feeds range", "`range` needs a strong keyspace"),
        ("-k bank range", "kvctl keyspace convert bank"),
        ("-k bank range", "then be converted to `range`"),
        ("keyspace create pages --max-size 1GB --placement key", "create it with `--mode strong"),
        ("keyspace alter bank --max-size 1GB", "kvctl keyspace convert bank"),
        ("keyspace alter feeds --max-size 1GB", "create another keyspace"),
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

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn status_names_a_partition_that_is_far_larger() {
    let cluster = Cluster::start(1, &["--partitions", "16", "--replication", "1"]);
    create(&cluster, "feeds", "tag");
    import(&cluster, "feeds", &large_entries(600));
    let partition = &json(&cluster, "-k feeds ring {star}/0")["partition"];
    let warning = format!("partition {partition} of keyspace `feeds` is far larger");
    wait_for(&warning, || run(&cluster, "status -o json").contains(&warning).then_some(()));
}

#[test]
fn a_scan_resumes_from_the_cursor_of_any_row() {
    let cluster = MIXED.get();
    for placement in super::PLACEMENTS {
        let keyspace = format!("cursor-{placement}");
        create(&cluster, &keyspace, placement);
        block_on(async {
            let client = client(&cluster, &["n1"]).in_keyspace(keyspace);
            for skipped in [0, 1, 55] {
                let mut rows = client.scan_rows(ScanOptions::new());
                let mut lines = Vec::new();
                loop {
                    if lines.len() == skipped {
                        rows = client.scan_rows(ScanOptions::new().from(rows.cursor().clone()));
                    }
                    let Some(row) = rows.next_row().await.unwrap() else { break };
                    lines.push([&row.key[..], b"\t", &row.versions[0].value, b"\n"].concat());
                }
                lines.sort();
                assert_eq!(
                    lines.concat(),
                    super::entries().as_bytes(),
                    "{placement} after {skipped}"
                );
            }
        });
    }
}
