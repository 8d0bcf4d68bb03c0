//! The commands and tools of other keyspaces, on a journal.

use std::collections::BTreeSet;

use redis::Commands;
use serde_json::Value;

use super::{MIXED, PLACEMENTS, create, start_mixed};
use crate::harness::{
    Cluster, SmallDisk, assert_success, binary, finish, kvctl, skip_without_privilege, wait_for,
};
use crate::placement::{assert_intact, assert_refused, entries, json, placement_of, ranges, run};
use crate::redis::harness::stock_url;
use crate::strong::commands::check_commands;

fn create_bank(cluster: &Cluster, placement: &str) {
    create(cluster, "bank", placement);
    let import = ["-k", "bank", "import", "-", "--timeout", "60s"];
    assert_success(&kvctl(&cluster.node("n1").client, &import, entries().as_bytes()), import);
}

#[test]
fn the_commands_of_strong_keyspaces_work() {
    let cluster = MIXED.get();
    for placement in PLACEMENTS {
        create(&cluster, placement, placement);
        check_commands(&cluster, placement);
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn ranges_agree_with_a_sorted_map() {
    let cluster = MIXED.get();
    ranges::check(&cluster, 3, "tag", "strong");
    ranges::check(&cluster, 4, "single", "strong");
}

#[test]
fn redis_commands_on_one_key_work() -> redis::RedisResult<()> {
    let cluster = MIXED.get();
    for (database, placement) in PLACEMENTS.into_iter().enumerate() {
        create(&cluster, &format!("db{database}"), placement);
        let mut db = stock_url(&format!("redis://{}/{database}", cluster.node("n1").redis));
        db.set_ex::<_, _, ()>("visits", 41, 3600)?;
        assert_eq!(db.incr::<_, _, i64>("visits", 1)?, 42);
        assert!(db.ttl::<_, i64>("visits")? > 0);
        redis::pipe().atomic().rpush("jobs", "a").rpush("jobs", "b").exec(&mut db)?;
        let pop = "return redis.call('LPOP', KEYS[1])";
        assert_eq!(redis::cmd("EVAL").arg(pop).arg(1).arg("jobs").query::<String>(&mut db)?, "a");
        assert_eq!(db.get::<_, String>("jobs").unwrap_err().code(), Some("WRONGTYPE"));
        assert_eq!(db.del::<_, i64>("visits")?, 1);
        assert_eq!(db.keys::<_, Vec<String>>("*")?, ["jobs"]);
    }
    Ok(())
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_redis_scan_misses_no_key_across_a_conversion() -> redis::RedisResult<()> {
    let cluster = Cluster::start(
        1,
        &["--replication", "1", "--partitions", "8", super::REDIS[0], super::REDIS[1]],
    );
    let mut db = stock_url(&format!("redis://{}", cluster.node("n1").redis));
    (0..100).try_for_each(|key| db.set(format!("{{{key}}}"), key))?;
    let (cursor, mut keys): (u64, BTreeSet<String>) = redis::cmd("SCAN").arg(0).query(&mut db)?;
    run(&cluster, "keyspace convert db0 --placement single --yes");
    let (end, rest): (u64, Vec<String>) = redis::cmd("SCAN").arg(cursor).query(&mut db)?;
    keys.extend(rest);
    assert_eq!((end, keys.len()), (0, 100));
    Ok(())
}

/// A conversion ends the terms of all leaders, so it has a cluster of its own.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn conversions_keep_versions_and_expiry_and_raise_fencing_tokens() {
    let cluster = start_mixed();
    create_bank(&cluster, "key");
    run(&cluster, "-k bank put {u1}/1 v11 --ttl 1h");
    let stored = || {
        let got = json(&cluster, "-k bank get {u1}/1 --timeout 60s");
        (got["version"].clone(), got["values"][0]["expires_at"].as_u64().unwrap())
    };
    let token = || {
        let lock = "-k bank --timeout 60s lock job --ttl 1h -- printenv KVORUM_FENCING_TOKEN";
        run(&cluster, lock).trim().parse::<u64>().unwrap()
    };
    let before = stored();
    for placement in ["tag", "single", "key", "single", "tag", "key"] {
        let earlier = token();
        run(&cluster, &format!("keyspace convert bank --placement {placement} --yes"));
        assert_eq!(placement_of(&cluster, "bank"), placement);
        assert_intact(&cluster, "bank");
        assert_eq!(stored(), before, "{placement}");
        assert!(token() > earlier, "{placement}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn kvbench_verifies_and_measures_transactions_and_watches() {
    let cluster = MIXED.get();
    let kvbench = |command: String| {
        let mut kvbench = binary("kvbench");
        kvbench.args(command.split(' '));
        kvbench.args(["-e", &cluster.node("n1").client, "--clients", "4"]);
        let output = finish(kvbench);
        assert_success(&output, (command, String::from_utf8_lossy(&output.stdout)));
    };
    create(&cluster, "verified", "tag");
    for mode in ["transfer", "append", "feed"] {
        kvbench(format!("verify -k verified --mode {mode} --duration 1s"));
    }
    create(&cluster, "measured", "single");
    for workload in ["txn --load", "watch --watchers 3"] {
        let size = "--records 100 --value-size 100 --ops 100 --warm-up 0s";
        let path = cluster.path("report.json");
        kvbench(format!(
            "run -k measured --workload {workload} {size} --report {}",
            path.display()
        ));
        let report: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        assert!(report["ops"].as_u64() >= Some(100) && report["errors"] == 0, "{report}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_full_disk_leaves_reads_and_deletes_working_even_for_a_new_leader() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(temp.path(), 200 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let mut cluster = Cluster::single_in(temp.path(), &["--memory", "64MiB", "--replication", "1"]);
    create_bank(&cluster, "single");
    let reserve_kib = cluster.node("n1").metric("kvorum_disk_reserved_bytes") as usize >> 10;
    cluster.node_mut("n1").kill();
    disk.fill(reserve_kib * 9 / 10);
    cluster.node_mut("n1").restart();
    wait_for("the disk is low", || {
        (cluster.node("n1").metric("kvorum_disk_low") > 0.0).then_some(())
    });

    assert_intact(&cluster, "bank");
    assert_refused(&cluster, "-k bank put new value --timeout 2s", "disk is almost full");
    run(&cluster, "-k bank del --prefix {u3} --yes");
    assert_eq!(run(&cluster, "-k bank count"), "90\n");
    // The metrics lag. Once they count a further entry, they are newer than those deletes.
    let entries = || cluster.node("n1").metric("kvorum_journal_entries_total");
    let before = entries();
    run(&cluster, "-k bank del --prefix {u4} --yes");
    wait_for("the metrics are fresh", || Some(entries()).filter(|count| *count > before));
    wait_for("the deletes are flushed", || {
        (cluster.node("n1").metric("kvorum_journal_unflushed_bytes") == 0.0).then_some(())
    });
    disk.free_space();
    wait_for("writes resume", || {
        cluster.kvctl("n1", &["-k", "bank", "put", "new", "value"]).status.success().then_some(())
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_timeout_behind_a_slow_script_says_so() {
    use crate::redis::harness::{Raw, Value, start};

    let cluster = start(1, &["--redis-script-timeout", "4m"]);
    let node = cluster.node("n1");
    let mut db = Raw::connect(&node.redis);
    assert_eq!(db.run("SET key value"), Value::ok());
    db.send(&["EVAL", "redis.call('GET', KEYS[1]) while true do end", "1", "key"]);
    // Unlike `kvctl`, this client has no deadline of its own that a busy node could miss.
    wait_for("a get times out while the script runs", || {
        let response = xtask::process::http::get(&node.client, "/v1/kv/db0/key?timeout=500ms", &[]);
        response.unwrap().find("an earlier slow command")
    });
}
