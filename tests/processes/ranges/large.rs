//! Large values and many keys in one transaction: what works in one range also works in two.

use std::time::Duration;

use crate::harness::{
    Cluster, Network, REDIS, SharedCluster, SmallDisk, run_alone, skip_without_privilege, wait_for,
};
use crate::placement::{json, run};
use crate::redis::harness::{Raw, Value, start};

/// A command may use 12 MiB, and its journal twice that.
const FLAGS: [&str; 4] = ["--partitions", "8", "--memory", "64MiB"];

static CLUSTER: SharedCluster = SharedCluster::new(|| start(3, &FLAGS));

/// Creates a database with a boundary at `m`, and connects to it.
fn open(cluster: &Cluster, database: u8) -> Raw {
    run(
        cluster,
        &format!("keyspace create db{database} --mode strong --placement range --split-at m"),
    );
    let mut client = Raw::connect(&cluster.nodes[0].redis);
    assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
    client
}

/// Repeats a command that has had no effect, as it may on a busy machine.
fn call(client: &mut Raw, args: &[impl AsRef<[u8]>]) -> Value {
    wait_for("a command", || Some(client.call(args)).filter(|reply| !reply.is_retryable()))
}

/// Repeats a write until `is_stored` finds its effect. Megabytes of writes can stall a small node
/// on a busy machine beyond the port's timeout, and the result is then indeterminate.
fn store(client: &mut Raw, command: &[impl AsRef<[u8]>], is_stored: impl Fn(&mut Raw) -> bool) {
    wait_for("a write is stored", || {
        if let Value::Error(text) = call(client, command) {
            assert!(text.starts_with("ERR indeterminate"), "{text}");
        }
        is_stored(client).then_some(())
    });
}

fn element(number: usize) -> String {
    format!("{number:01000}")
}

/// Pushes `count` elements of a kilobyte, in multiples of 500.
fn push(client: &mut Raw, key: &str, count: usize) {
    for first in (0..count).step_by(500) {
        let mut command = vec!["RPUSH".to_owned(), key.to_owned()];
        command.extend((first..first + 500).map(element));
        let length = Value::Integer(first as i64 + 500);
        store(client, &command, |client| call(client, &["LLEN", key]) == length);
    }
}

#[track_caller]
fn assert_list(client: &mut Raw, key: &str, count: usize) {
    assert_eq!(call(client, &["LLEN", key]).integer(), count as i64);
    for first in (0..count).step_by(500) {
        let found = call(client, &["LRANGE", key, &first.to_string(), &(first + 499).to_string()]);
        let expected: Vec<_> = (first..first + 500).map(element).collect();
        assert!(found == Value::bulks(&expected), "the elements from {first} on differ");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_list_above_the_memory_of_a_command_is_renamed_across_a_boundary() {
    run_alone();
    let cluster = CLUSTER.get();
    let mut client = open(&cluster, 0);
    push(&mut client, "tmp:feed", 30_000);
    assert_eq!(call(&mut client, &["RENAME", "tmp:feed", "feed"]), Value::ok());
    assert_eq!(call(&mut client, &["EXISTS", "tmp:feed"]), Value::Integer(0));
    assert_list(&mut client, "feed", 30_000);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_script_changes_a_large_list_and_renames_it_into_the_range_of_its_first_key() {
    let cluster = CLUSTER.get();
    let mut client = open(&cluster, 1);
    push(&mut client, "tmp:feed", 1000);
    call(&mut client, &["LSET", "tmp:feed", "700", "draft"]);
    let publish = "redis.call('LSET', KEYS[2], 700, ARGV[1]) \
                   return redis.call('RENAME', KEYS[2], KEYS[1])";
    let reply = call(&mut client, &["EVAL", publish, "2", "feed", "tmp:feed", &element(700)]);
    assert_eq!(reply, Value::ok());
    assert_list(&mut client, "feed", 1000);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn large_writes_to_another_range_cross_a_slow_link_once() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &[&REDIS[..], &FLAGS].concat());
    let mut client = open(&cluster, 0);
    push(&mut client, "tmp:feed", 2000);
    // The proxy pauses after each 64 KiB, so a link carries about 3 MB a second.
    network.delay(Duration::from_millis(20));
    // The pages of the first go ahead of its decision, and those of the second in its resolution.
    assert_eq!(call(&mut client, &["RENAME", "tmp:feed", "feed"]), Value::ok());
    assert_eq!(call(&mut client, &["COPY", "feed", "tmp:feed"]), Value::Integer(1));
    assert_eq!(call(&mut client, &["LLEN", "tmp:feed"]), Value::Integer(2000));
    network.heal();
    assert_list(&mut client, "tmp:feed", 2000);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn scripts_and_sort_fetch_only_what_they_need_of_a_large_range() {
    const PAGES: usize = 3000;
    const BY_TAG: &str = "local keys = redis.call('SMEMBERS', KEYS[1]) \
                          for _, key in ipairs(keys) do redis.call('DEL', key) end return #keys";
    const BY_PATTERN: &str = "local keys = redis.call('KEYS', ARGV[1]) \
                              for _, key in ipairs(keys) do redis.call('DEL', key) end \
                              return #keys";
    const TOTAL_LENGTH: &str = "local bytes = 0 \
                                for _, key in ipairs(redis.call('SMEMBERS', KEYS[1])) do \
                                bytes = bytes + #redis.call('GET', key) end return bytes";
    run_alone();
    let cluster = CLUSTER.get();
    let mut client = open(&cluster, 2);
    // The values take 30 MB, which no transaction may hold.
    let value = "v".repeat(10_000);
    let pages: Vec<_> = (0..PAGES).map(|number| format!("page:{number:04}")).collect();
    for keys in pages.chunks(50) {
        let pairs = keys.iter().flat_map(|key| [key.as_str(), &value]);
        let command: Vec<_> = ["MSET"].into_iter().chain(pairs).collect();
        store(&mut client, &command, |client| call(client, &["EXISTS", &keys[0]]).integer() == 1);
    }
    let tagged = pages.iter().step_by(20).map(String::as_str);
    let command: Vec<_> = ["SADD", "cache-tag"].into_iter().chain(tagged).collect();
    assert_eq!(call(&mut client, &command), Value::Integer(150));

    let sorted = call(&mut client, &["SORT", "cache-tag", "BY", "nosort", "GET", "*"]);
    assert!(sorted == Value::bulks(&[&value; 150]));
    assert_eq!(call(&mut client, &["EVAL", TOTAL_LENGTH, "1", "cache-tag"]).integer(), 1_500_000);
    assert_eq!(call(&mut client, &["EVAL", BY_TAG, "1", "cache-tag"]).integer(), 150);
    assert_eq!(call(&mut client, &["EVAL", BY_PATTERN, "1", "cache-tag", "*:*1"]).integer(), 300);
    // So many deletes are prepared on a worker, and resolved in slices.
    assert_eq!(call(&mut client, &["EVAL", BY_PATTERN, "1", "cache-tag", "*"]).integer(), 2551);
    assert_eq!(call(&mut client, &["DBSIZE"]), Value::Integer(0));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_script_deletes_from_a_full_disk_whichever_range_has_its_first_key() {
    const DELETE: &str = "return redis.call('DEL', KEYS[1], KEYS[2])";
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(temp.path(), 200 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let flags = [&REDIS[..], &FLAGS, &["--replication", "1"]].concat();
    let cluster = Cluster::with_first_data_in(temp.path(), 2, &flags);
    open(&cluster, 0);
    let mut client = Raw::connect(&cluster.node("n2").redis);
    let written = call(&mut client, &["MSET", "a1", "1", "a2", "1", "z1", "1", "z2", "1"]);
    assert_eq!(written, Value::ok());
    let ranges = json(&cluster, "keyspace ranges db0")["ranges"].take();
    assert_ne!(ranges[0]["leader"], ranges[1]["leader"]);
    let [full, roomy] = if ranges[0]["leader"] == "n1" { ["a", "z"] } else { ["z", "a"] };

    let reserve_kib = cluster.node("n1").metric("kvorum_disk_reserved_bytes") as usize >> 10;
    disk.fill(reserve_kib * 9 / 10);
    wait_for("the other node knows of the full disk", || {
        // `status` would ask n1 itself, whereas the Redis port goes by gossip.
        let key = format!("{full}0");
        let is_full = call(&mut client, &["SET", &key, "1"]) != Value::ok();
        let deleted = call(&mut client, &["EVAL", DELETE, "2", &key, &key]);
        (is_full && matches!(deleted, Value::Integer(_))).then_some(())
    });
    for keys in
        [[format!("{full}1"), format!("{roomy}1")], [format!("{roomy}2"), format!("{full}2")]]
    {
        assert_eq!(
            call(&mut client, &["EVAL", DELETE, "2", &keys[0], &keys[1]]),
            Value::Integer(2)
        );
    }
}
