//! Slips that could pass unnoticed. Each gets a warning, or is refused before anything is written.

use std::process::{Command, Output};

use kvorum_client::{Change, Client, Config, Error, OptimisticTransaction, ScanOptions};

use crate::harness::{
    Cluster, REDIS, SharedCluster, assert_success, binaries, binary, block_on, finish, kvctl,
    on_terminal,
};
use crate::redis::harness::stock;

static CLUSTER: SharedCluster = SharedCluster::new(start);

fn start() -> Cluster {
    Cluster::start(1, &[REDIS[0], REDIS[1], "--engine", "memory", "--partitions", "4"])
}

/// A line that starts with `kvctl` or `kvbench`, as a command for the cluster.
fn command(cluster: &Cluster, line: &str) -> Command {
    let (program, arguments) = line.split_once(' ').unwrap();
    let mut command = binary(program);
    command.args(arguments.split(' ')).args(["-e", &cluster.node("n1").client]);
    command.current_dir(cluster.path("."));
    command
}

/// Runs a line that must succeed, and returns its standard error.
fn notes(cluster: &Cluster, line: &str) -> String {
    let output = finish(command(cluster, line));
    assert_success(&output, line);
    stderr(output)
}

/// Asserts that a command fails with this exit code and these words.
fn assert_refused(output: Output, code: i32, words: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    let printed = stderr(output);
    assert!(printed.contains(words), "{printed}");
}

fn stderr(output: Output) -> String {
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_capital_m_is_refused_in_every_duration() {
    const ADVICE: &str = "M is ambiguous; write m for minutes, or months";
    let cluster = CLUSTER.get();
    assert_eq!(notes(&cluster, "kvctl put code 5M --ttl 5months"), "");
    let left_ms = cluster.json("n1", &["get", "code"])["values"][0]["expires_in_ms"].as_u64();
    assert_eq!(left_ms.unwrap() / 86_400_000, 152);

    for line in ["kvctl put code 1 --ttl 5M", "kvbench run --duration 5M"] {
        assert_refused(finish(command(&cluster, line)), 2, ADVICE);
    }
    let transaction = br#"{"then": [{"put": {"key": "a", "value": "1", "ttl": "5M"}}]}"#;
    assert_refused(kvctl(&cluster.node("n1").client, &["txn", "-"], transaction), 2, ADVICE);
    assert_refused(cluster.kvctl("n1", &["restore", "nowhere", "--at", "5M ago"]), 2, ADVICE);
    let mut config = binary("kvnode");
    config.arg("config").env("KVORUM_HINT_AGE", "5M");
    assert_refused(finish(config), 2, &format!("KVORUM_HINT_AGE: {ADVICE}"));
}

#[test]
fn clients_refuse_variables_that_were_meant_for_them() {
    let cluster = CLUSTER.get();
    let run_with = |variable: &str, line: &str| {
        let mut command = command(&cluster, line);
        command.env(variable, "shop");
        finish(command)
    };
    assert_success(&run_with("KVORUM_SEED", "kvctl put stock 99"), "a node's variable");
    for line in ["kvctl del stock", "kvbench load --records 1 --value-size 100"] {
        assert_refused(run_with("KVORUM_KEYSPACE", line), 2, "name the keyspace with --keyspace");
        assert_refused(run_with("KVORUM_TOKN", line), 2, "rename it to KVORUM_TOKEN");
    }
    assert_eq!(run_with("KVORUM_KEYSPACE", "kvctl get stock -k default").stdout, b"99\n");
}

#[test]
fn untyped_calls_do_not_take_a_collection_for_bytes() {
    let cluster = CLUSTER.get();
    let mut redis = stock(&cluster.node("n1").redis);
    ::redis::cmd("RPUSH").arg("jobs").arg("first").exec(&mut redis).unwrap();
    block_on(async {
        let config = Config::new([&cluster.node("n1").client]).keyspace("db0");
        let client = Client::connect(config).await.unwrap();
        let jobs = ScanOptions::new().prefix("jobs");
        let mut scan = client.scan(jobs.clone());
        let copy = async |transaction: &mut OptimisticTransaction| {
            let value = transaction.get("jobs").await?;
            transaction.put("jobs", value.unwrap_or_default());
            Ok::<(), Error>(())
        };
        for error in [
            client.get("jobs").await.unwrap_err(),
            client.update("jobs", |_| Change::Set("text".into())).await.unwrap_err(),
            client.transaction(copy).await.unwrap_err(),
            client.scan_rows(jobs.clone()).next_row().await.unwrap_err(),
            scan.next_page().await.unwrap_err(),
        ] {
            assert!(matches!(error, Error::WrongType { .. }), "{error}");
        }
        assert_eq!(scan.next_typed_page().await.unwrap().unwrap().rows.len(), 1);
        assert!(client.scan_rows(jobs.keys_only()).next_row().await.unwrap().is_some());
    });
    assert_eq!(::redis::cmd("LLEN").arg("jobs").query::<u64>(&mut redis).unwrap(), 1);
    assert_eq!(cluster.json("n1", &["del", "-k", "db0", "jobs"])["existed"], true);
}

#[test]
fn kvctl_names_the_keyspace_that_it_used() {
    let cluster = CLUSTER.get();
    for verb in
        ["get", "why", "del", "ring", "scan --prefix", "count --prefix", "del --yes --prefix"]
    {
        let printed = stderr(finish(command(&cluster, &format!("kvctl {verb} absent"))));
        assert!(printed.contains("in keyspace `default`"), "{verb}: {printed}");
    }
    let (shown, _) = on_terminal(command(&cluster, "kvctl put named 1"), "");
    assert!(shown.contains("required), in keyspace `default`"), "{shown}");
    assert_eq!(cluster.run("n1", &["put", "named", "1"]), "stored (1 replica, 1 required)\n");
    assert!(notes(&cluster, "kvctl repair -k default").contains("-k is ignored"));
}

#[test]
fn a_wrong_argument_is_found_before_anything_is_written() {
    let cluster = CLUSTER.get();
    notes(&cluster, "kvctl keyspace create untouched");
    notes(&cluster, "kvctl put -k untouched kept 1");
    for wrong_key in ["", &"k".repeat(1025)] {
        let output = cluster.kvctl("n1", &["del", "-k", "untouched", "kept", wrong_key]);
        assert_eq!(output.status.code(), Some(4), "{output:?}");
    }
    for wrong_flag in [
        ["--against", "missing.json"],
        ["--report", "missing/report.json"],
        ["--html", "missing/page.html"],
        ["--hdr-log", "missing/log"],
        ["--workload", "cas"],
        ["--chaos", "kill n9 at 1s"],
        ["--chaos", "kill leader at 1s"],
    ] {
        let mut run = command(&cluster, "kvbench run -k untouched --load --records 100 --ops 1");
        run.args(wrong_flag);
        assert!(!finish(run).status.success(), "{wrong_flag:?}");
        assert_eq!(cluster.run("n1", &["scan", "-k", "untouched"]), "kept\t1\n", "{wrong_flag:?}");
    }
}

#[test]
fn kvbench_spares_the_keys_of_an_application() {
    const LOAD: &str = "kvbench load --records 20 --value-size 100";
    let cluster = start();
    notes(&cluster, "kvctl put user000000000007 Lovelace");
    for line in [LOAD, "kvbench run --ops 1", "kvbench run --records 20 --ops 1"] {
        assert_refused(finish(command(&cluster, line)), 2, "user000000000007 holds another");
    }
    assert_eq!(cluster.run("n1", &["scan"]), "user000000000007\tLovelace\n");
    notes(&cluster, "kvbench load --records 20 --value-size 8 --force");
    notes(&cluster, LOAD);
    notes(&cluster, LOAD);

    let load_cache = || {
        let mut load = binary("kvbench");
        load.args(LOAD.split(' ').skip(1));
        load.args(["--target", "redis", "-e", &cluster.node("n1").redis]);
        finish(load)
    };
    notes(&cluster, "kvctl keyspace create db0 --mode strong --placement single --max-size 64MiB");
    assert_success(&load_cache(), "into an empty cache");
    assert_success(&load_cache(), "again");
    notes(&cluster, "kvctl put -k db0 page html");
    assert_refused(load_cache(), 2, "such as page, which could be evicted");
}

#[test]
fn an_unoptimised_node_is_named() {
    let cluster = CLUSTER.get();
    let directory = binaries();
    let is_unoptimised = directory.ends_with("debug") || directory.ends_with("quick");
    for line in ["kvctl version", "kvbench run --workload put --records 1 --ops 1 --warm-up 0s"] {
        let printed = notes(&cluster, line);
        assert_eq!(printed.contains("unoptimised build"), is_unoptimised, "{line}: {printed}");
    }
}

#[test]
fn a_conversion_says_what_will_stop_working() {
    let cluster = start();
    let convert = |keyspace: &str, placement: &str| {
        notes(&cluster, &format!("kvctl keyspace convert {keyspace} --placement {placement} --yes"))
    };
    for keyspace in ["db0", "shop"] {
        notes(
            &cluster,
            &format!("kvctl keyspace create {keyspace} --mode strong --placement single"),
        );
    }
    let printed = convert("db0", "tag");
    assert!(printed.contains("CROSSSLOT") && printed.contains("job queue"), "{printed}");
    let printed = convert("shop", "key");
    assert!(printed.contains("transactions and watches will be refused"), "{printed}");
    assert!(!printed.contains("MULTI"), "{printed}");
}

#[test]
fn a_backup_holds_every_setting_of_a_keyspace() {
    let cluster = start();
    let settings = || {
        let mut shown = cluster.json("n1", &["keyspace", "show", "db0"]);
        for assigned_by_the_cluster in ["id", "partition", "version_floor"] {
            shown.as_object_mut().unwrap().remove(assigned_by_the_cluster);
        }
        shown
    };
    let format_of_a_backup = |location: &str| {
        notes(&cluster, &format!("kvctl backup create {location}"));
        let mut manifests = cluster.path(location).join("backups").read_dir().unwrap();
        std::fs::read(manifests.next().unwrap().unwrap().path()).unwrap()[5]
    };
    notes(&cluster, "kvctl keyspace create db0 --mode strong --placement single --max-pair 2KiB");
    assert_eq!(format_of_a_backup("quiet"), 2);
    // CONFIG GET omits an `n` beside an `A`, which the backup must not.
    notes(&cluster, "kvctl keyspace alter db0 --ttl 1h --notifications EAn");
    let before = settings();
    assert!(before["notifications"] == "AEn" && before["ttl_ms"] == 3_600_000, "{before}");
    assert_eq!(format_of_a_backup("notifying"), 3);

    notes(&cluster, "kvctl keyspace drop db0 --yes");
    notes(&cluster, "kvctl restore notifying -k db0");
    assert_eq!(settings(), before);
    let mut get = ::redis::cmd("CONFIG");
    get.arg("GET").arg("notify-keyspace-events");
    let reply: Vec<String> = get.query(&mut stock(&cluster.node("n1").redis)).unwrap();
    assert_eq!(reply[1], "AE");

    notes(&cluster, "kvctl restore quiet -k db0 --replace --yes");
    assert_eq!(settings()["notifications"], "");
    notes(&cluster, "kvctl keyspace create db1 --mode strong --placement key");
    for (into, loss) in [("db1", "placement key instead"), ("default", "mode lww instead")] {
        let restore = format!("kvctl restore notifying -k db0 --into {into}");
        assert_refused(finish(command(&cluster, &restore)), 4, loss);
    }
    let printed = notes(&cluster, "kvctl restore notifying -k db0 --into db1 --accept-loss");
    assert!(printed.contains("gets notifications none, not AEn"), "{printed}");
    for refused in ["db0 --notifications Q", "db1 --notifications Ex"] {
        let output = finish(command(&cluster, &format!("kvctl keyspace alter {refused}")));
        assert_eq!(output.status.code(), Some(4), "{output:?}");
    }
}

#[test]
fn a_dev_cluster_does_not_take_another_for_its_own() {
    let cluster = CLUSTER.get();
    let address = &cluster.node("n1").client;
    let (_, port) = address.rsplit_once(':').unwrap();
    let directory = tempfile::tempdir().unwrap();
    let mut dev = binary("kvnode");
    dev.args(["dev", "--nodes", "1", "--base-port", port, "--dir"]).arg(directory.path());
    let output = finish(dev);
    assert!(output.status.code() == Some(5) && output.stdout.is_empty(), "{output:?}");
    assert!(stderr(output).contains(&format!("n1 cannot listen on {address}")));
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);

    // The port may also be taken after that check.
    let directory = kvorum_devcluster::Directory::new(directory.path());
    let nodes = directory.plan(1, port.parse().unwrap()).unwrap();
    let line = |(key, value)| format!("{key} = {value:?}\n");
    nodes[0].write_settings(&nodes[0].settings().map(line).collect::<String>()).unwrap();
    let mut late = kvorum_devcluster::Cluster::new(binaries().join("kvnode"), nodes);
    let error = block_on(late.start()).unwrap_err().to_string();
    assert!(error.starts_with("n1 did not start") && error.contains(address), "{error}");
}
