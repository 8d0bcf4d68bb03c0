//! `kvctl` and the Rust client on a strong keyspace.

use std::process::Stdio;

use kvorum_client::{Bytes, Change, UpdateOptions};
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{
    Cluster, Process, WAIT_TIMEOUT, binary, block_on, config, for_each, kvctl, wait_for,
};

#[test]
fn the_commands_work_on_a_strong_keyspace() {
    let mut cluster = Cluster::start(3, &[]);
    let bank = Bank::new(&cluster, "bank");
    assert!(bank.run("keyspace create bank --mode strong").contains("mode         strong\n"));
    assert!(bank.run("keyspace list").contains(" strong "));
    assert_eq!(bank.json("keyspace show bank")["mode"], "strong");

    check_commands(&cluster, "bank");
    withdrawals(&mut cluster);
}

/// Checks an empty strong keyspace of any placement.
pub(crate) fn check_commands(cluster: &Cluster, keyspace: &'static str) {
    let bank = Bank::new(cluster, keyspace);
    compare_and_set(&bank);
    increment(&bank);
    why_and_trace(&bank);
    lock(&bank);
    bulk_commands(&bank, cluster);
}

/// Runs `kvctl` on one keyspace, through one endpoint.
struct Bank {
    endpoint: String,
    keyspace: &'static str,
}

impl Bank {
    fn new(cluster: &Cluster, keyspace: &'static str) -> Self {
        Self { endpoint: cluster.node("n1").client.clone(), keyspace }
    }

    /// Splits a line at spaces. What follows ` -- ` is a shell script.
    fn arguments<'a>(&self, line: &'a str) -> Vec<&'a str> {
        let (words, script) = line.split_once(" -- ").map_or((line, None), |it| (it.0, Some(it.1)));
        let script = script.into_iter().flat_map(|script| ["--", "sh", "-c", script]);
        ["-k", self.keyspace, "--timeout", "30s"]
            .into_iter()
            .chain(words.split(' '))
            .chain(script)
            .collect()
    }

    /// Asserts the exit code, and returns standard output and standard error.
    fn exits(&self, code: i32, line: &str) -> (String, String) {
        let output = kvctl(&self.endpoint, &self.arguments(line), b"");
        let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(code), "{line}: {out}{err}");
        (out, err)
    }

    fn run(&self, line: &str) -> String {
        self.exits(0, line).0
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("-o json {line}"))).unwrap()
    }

    fn version(&self, line: &str) -> u64 {
        self.json(line)["version"].as_str().unwrap().parse().unwrap()
    }

    fn start(&self, line: &str) -> Process {
        let mut command = binary("kvctl");
        command.args(["-e", &self.endpoint]).args(self.arguments(line)).stderr(Stdio::null());
        Process::start("kvctl lock", command)
    }
}

fn compare_and_set(bank: &Bank) {
    let created = bank.version("cas ada --absent --set 100");
    assert_eq!(bank.version("get ada"), created);
    let (out, err) = bank.exits(1, "cas ada --absent --set 5 -o json");
    let failed: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((&failed["applied"], &failed["current"]), (&false.into(), &"100".into()));
    assert!(err.contains(&format!("its value is `100` (version {created})")), "{err}");

    assert!(bank.run("cas ada --expect 100 --set -20").starts_with("stored (version "));
    bank.exits(1, "cas ada --expect 100 --set 20");
    let put = bank.version("put ada 100");
    bank.exits(1, &format!("cas ada --if-version {created} --delete"));
    let deleted = bank.version(&format!("cas ada --if-version {put} --delete"));
    assert!(bank.exits(1, "cas ada --expect 100 --delete").1.contains("the key does not exist"));
    let again = bank.version("cas ada --if-version 0 --set 1 --ttl 50ms");
    assert!(created < put && put < deleted && deleted < again);
    wait_for("the value expires", || {
        kvctl(&bank.endpoint, &bank.arguments("cas ada --absent --set 100"), b"")
            .status
            .success()
            .then_some(())
    });

    let refused = kvctl(&bank.endpoint, &["cas", "k", "--absent", "--set", "v"], b"");
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(4), "{message}");
    assert!(message.contains("strong") && !message.contains("context"), "{message}");
}

fn increment(bank: &Bank) {
    assert_eq!(bank.run("incr visits --ttl 1h"), "1\n");
    assert_eq!(bank.run("incr visits -11"), "-10\n");
    let sum = bank.json("incr visits 15");
    assert!(sum["value"] == 5 && sum["expires_at"].is_u64(), "{sum}");
    assert!(bank.exits(4, &format!("incr visits {}", i64::MAX)).1.contains("does not fit"));
    bank.run("put name Ada");
    assert!(bank.exits(4, "incr name").1.contains("not a decimal"));
    assert_eq!(bank.run("get visits"), "5\n");
}

fn why_and_trace(bank: &Bank) {
    assert!(bank.run("trace name Grace").contains("received the request"));
    assert!(bank.run("trace name").contains("received the request"));
    let version = bank.version("get name").to_string();
    // The rows of a journal follow with its next flush.
    let why = wait_for("a majority has the version", || {
        let output = kvctl(&bank.endpoint, &bank.arguments("why name"), b"");
        let why = String::from_utf8(output.stdout).unwrap();
        (output.status.success() && why.contains(&version) && why.contains(": a majority\n"))
            .then_some(why)
    });
    assert!(why.starts_with("mode strong"), "{why}");
    assert!(bank.json("why name")["ballots"].as_object().unwrap().len() >= 2);
}

fn lock(bank: &Bank) {
    let token = |out: String| out.trim().parse::<u64>().unwrap();
    let first = token(bank.exits(7, "lock job --ttl 1h -- echo $KVORUM_FENCING_TOKEN; exit 7").0);
    let second = token(bank.run("lock job --ttl 1h --wait 0s -- echo $KVORUM_FENCING_TOKEN"));
    assert!(first < second);
    let report = bank.json("lock job --ttl 1h -- true");
    assert!(report["acquired"] == true && report["lost"] == false, "{report}");
    let arguments = [bank.arguments("lock job"), vec!["--", "/no/such/program"]].concat();
    let missing = kvctl(&bank.endpoint, &arguments, b"");
    assert_eq!(missing.status.code(), Some(127));
    bank.exits(1, "get job");
}

#[test]
fn a_lock_passes_signals_on_and_its_loss_stops_the_command() {
    let cluster = Cluster::start(3, &[]);
    let bank = Bank::new(&cluster, "bank");
    bank.run("keyspace create bank --mode strong");
    let mut holder =
        bank.start("lock job --ttl 1h -- trap 'exit 9' TERM; echo held; sleep 100 & wait");
    holder.line("held");
    assert!(bank.exits(1, "lock job --wait 50ms -- echo ran").0.is_empty());
    // The waiter ignores SIGTERM, and its child must be stopped too.
    let mut waiter =
        bank.start("lock job --ttl 9s -- trap '' TERM; sleep 100 & echo child $!; wait");
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(9));

    let child = waiter.line("child ").replace("child ", "/proc/") + "/stat";
    let acquired = bank.version("get job");
    wait_for("the lock is renewed", || (bank.version("get job") > acquired).then_some(()));
    bank.run("put job another");
    assert_eq!(waiter.wait().code(), Some(3));
    wait_for("the command's child has ended", || {
        std::fs::read_to_string(&child).map_or(true, |stat| stat.contains(") Z ")).then_some(())
    });
    assert_eq!(bank.run("get job"), "another\n");
}

fn bulk_commands(bank: &Bank, cluster: &Cluster) {
    let [input, dump] =
        ["in.tsv", "dump.jsonl"].map(|name| cluster.path(&format!("{}-{name}", bank.keyspace)));
    std::fs::write(&input, (0..50).map(|n| format!("item:{n}\t{n}\n")).collect::<String>())
        .unwrap();
    bank.run(&format!("import {}", input.display()));
    assert_eq!(bank.run("count --prefix item:"), "50\n");
    assert_eq!(bank.run("del --prefix item:1 --yes"), "deleted 11 keys\n");
    let (count, version) = (bank.run("count"), bank.version("get item:7"));
    let expiry = || bank.json("get visits")["values"][0]["expires_at"].clone();
    let exported_expiry = expiry();
    bank.run(&format!("export {}", dump.display()));
    bank.run(&format!("keyspace truncate {} --yes", bank.keyspace));
    assert_eq!(bank.run("count"), "0\n");
    bank.run(&format!("import {}", dump.display()));
    assert_eq!((bank.run("count"), expiry()), (count, exported_expiry));
    assert!(bank.version("get item:7") > version);
}

/// Twenty clients each try to withdraw 30 from 100, while the preferred leader is down.
fn withdrawals(cluster: &mut Cluster) {
    let config = config(cluster, &["n1", "n2", "n3"]).keyspace("bank");
    block_on(async {
        let client = kvorum_client::Client::connect(config).await.unwrap();
        let leader = client.ring(Some(b"ada")).await.unwrap().place.unwrap().replicas.remove(0);
        cluster.node_mut(&leader).kill();
        let withdraw = |balance: Option<&Bytes>| {
            let balance: u64 = str::from_utf8(balance.unwrap()).unwrap().parse().unwrap();
            balance
                .checked_sub(30)
                .map_or(Change::Keep, |rest| Change::Set(rest.to_string().into()))
        };
        let options = UpdateOptions::new().timeout(WAIT_TIMEOUT);
        for_each(0..20, 20, |_| {
            let client = client.clone();
            async move {
                if client.update_with("ada", withdraw, &options).await.unwrap().is_changed {
                    client.increment("paid", 30).await.unwrap();
                }
            }
        })
        .await;
        assert_eq!(client.get("paid").await.unwrap().value().unwrap(), "90");
        assert_eq!(client.get("ada").await.unwrap().value().unwrap(), "10");
    });
}
