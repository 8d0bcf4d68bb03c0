//! Pipelines: the order of replies and of effects, shared rounds, and back-pressure.

use std::io::Write;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::harness::{KEY, RELAXED, Raw, Value, request, start_keyed};
use crate::harness::{Cluster, REDIS, assert_success, binary, finish, wait_for};

/// A TTL that outlasts the test. A key's expiry then tells when its command ran.
const TTL_MS: u64 = 3_600_000;

/// A connection whose database exists and has its leaders.
pub(super) fn ready(address: &str) -> Raw {
    let mut client = Raw::connect(address);
    let writes: Vec<_> = (0..64).map(|key| format!("SET warm:{key} 1")).collect();
    wait_for("all partitions accept writes", || {
        client.pipeline(&writes).iter().all(|reply| *reply == Value::ok()).then_some(())
    });
    client
}

#[test]
fn replies_keep_their_order_and_a_write_shares_a_round_with_its_expiry() {
    let cluster = start_keyed(1, &[]);
    let address = &cluster.node("n1").redis;
    let mut client = ready(address);

    let mut commands = Vec::new();
    let mut expected = Vec::new();
    for step in 0..600 {
        commands.push(format!("INCR counter:{}", step % 20));
        expected.push(Value::Integer(step / 20 + 1));
        if step % 7 == 0 {
            commands.push(format!("GET counter:{}", step % 20));
            expected.push(Value::bulk((step / 20 + 1).to_string()));
        }
        if step % 97 == 0 {
            commands.push(format!("ECHO {step}"));
            expected.push(Value::bulk(step.to_string()));
        }
    }
    assert_eq!(client.pipeline(&commands), expected);

    let replies = client.pipeline(&["SET k 0", "SELECT 1", "GET k", "SELECT 0", "GET k"]);
    assert_eq!(replies[2..], [Value::NullBulk, Value::ok(), Value::bulk("0")]);

    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in 0..200 {
                let replies = client.pipeline(&["HSET session user 7", "EXPIRE session 3600"]);
                assert_eq!(replies, [Value::Integer(1), Value::Integer(1)]);
                assert!(client.run("TTL session").integer() > 0);
                client.run("DEL session");
            }
        });
        let mut observer = Raw::connect(address);
        while !writer.is_finished() {
            assert_ne!(observer.run("TTL session").integer(), -1, "the key had no TTL");
        }
    });
}

/// The keys of one batch then belong to several shards of its receiver.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn nodes_with_different_shard_counts_serve_pipelines() {
    let flags =
        ["1", "2", "3"].map(|shards| [&REDIS[..], &KEY, &RELAXED, &["--shards", shards]].concat());
    let cluster = Cluster::of(&flags.each_ref().map(Vec::as_slice), &["--partitions", "16"], None);
    let commands = |name: &str| Vec::from_iter((0..100).map(|key| format!("{name} k{key}")));
    for (count, node) in (1..).zip(&cluster.nodes) {
        let mut client = ready(&node.redis);
        assert_eq!(client.pipeline(&commands("INCR")), vec![Value::Integer(count); 100]);
        assert_eq!(client.pipeline(&commands("GET")), vec![Value::bulk(format!("{count}")); 100]);

        // At level `all` and without retries, one lost request or response is an error.
        let run = "run --load --records 100 --value-size 100 --workload a --ops 300 --warm-up 0s \
                   --strict -r all -w all --no-retries --timeout 30s --assert errors<0.1%";
        let mut kvbench = binary("kvbench");
        kvbench.args(run.split(' ')).args(["-e", &node.client]);
        assert_success(&finish(kvbench), run);
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn barriers_and_ordered_pipelines_wait_for_slow_writes_to_other_keys() {
    let flags = [&REDIS[..], &KEY].concat();
    let nodes: [&[&str]; 3] =
        [&flags, &[&flags[..], &["--redis-ordered", "false"]].concat(), &flags];
    let mut cluster = Cluster::of(&nodes, &["--partitions", "16"], None);
    let mut ordered = ready(&cluster.node("n1").redis);
    let mut usual = ready(&cluster.node("n2").redis);
    let mut observer = Raw::connect(&cluster.node("n2").redis);
    let writes = |name: &str| -> Vec<String> {
        (0..32).map(|key| format!("SET {name}:{key} v PX {TTL_MS}")).collect()
    };
    let times = |client: &mut Raw, name: &str| -> Vec<i64> {
        (0..32).map(|key| client.run(&format!("PEXPIRETIME {name}:{key}")).integer()).collect()
    };
    assert_eq!(usual.pipeline(&["SET lock me", "SET lease me"]), [Value::ok(), Value::ok()]);
    let last = [format!("PEXPIRE lease {TTL_MS}"), "DEL lock".to_owned()];

    // The writes that n3 leads are late, so the others would overtake them.
    cluster.node_mut("n3").process().signal(Signal::STOP);
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(ordered.pipeline(&writes("ordered")), vec![Value::ok(); 32]));
        scope.spawn(|| usual.pipeline(&[&writes("data")[..], &last].concat()));
        scope.spawn(|| {
            wait_for("the lock is released", || observer.run("GET lock").is_null().then_some(()));
            assert!(times(&mut observer, "data").iter().all(|time| *time > 0));
        });
        thread::sleep(Duration::from_millis(300));
        cluster.node_mut("n3").process().signal(Signal::CONT);
    });

    let data = times(&mut usual, "data");
    let lease = usual.run("PEXPIRETIME lease").integer();
    assert!(data.iter().all(|time| *time <= lease), "{lease} is before some of {data:?}");
    let ordered = times(&mut usual, "ordered");
    assert!(ordered.is_sorted(), "{ordered:?}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_client_may_write_a_huge_pipeline_before_it_reads() {
    const COMMANDS: usize = 100_000;
    let cluster = start_keyed(1, &[]);
    let mut client = ready(&cluster.node("n1").redis);

    // Both directions hold far more than the socket buffers do.
    let value = "v".repeat(200);
    client.send_bytes(&request(&["ECHO", &value]).repeat(COMMANDS));
    assert!((0..COMMANDS).all(|_| client.read() == Value::bulk(&value)));

    let increments = (0..COMMANDS).flat_map(|step| request(&["INCR", &format!("n{}", step % 16)]));
    client.send_bytes(&increments.collect::<Vec<u8>>());
    for step in 0..COMMANDS {
        assert_eq!(client.read(), Value::Integer(step as i64 / 16 + 1));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn heavy_pipelines_and_transactions_finish_on_a_busy_key() {
    let cluster = start_keyed(1, &[]);
    let [mut client, mut rival] = [(); 2].map(|()| ready(&cluster.node("n1").redis));
    // Sixty-four increments of this hash exceed what a leader does at first.
    let fields = Vec::from_iter((0..5000).map(|field| format!("{field:030} v")));
    client.run(&format!("HSET busy {}", fields.join(" ")));
    let increments = ["HINCRBY busy count 1"; 100];
    thread::scope(|scope| {
        let heavy = scope.spawn(|| {
            wait_for("the key is busy", || {
                (!client.run("HGET busy rival").is_null()).then_some(())
            });
            assert_eq!(client.pipeline(&increments), Vec::from_iter((1..=100).map(Value::Integer)));
            let replies = client.pipeline(&[&["MULTI"][..], &increments, &["EXEC"]].concat());
            assert_eq!(replies[101].items(), Vec::from_iter((101..=200).map(Value::Integer)));
        });
        // A queue of scripts, each in its own round, leaves no gap.
        let script = "EVAL redis.call('hincrby',KEYS[1],'rival',1) 1 busy";
        while !heavy.is_finished() {
            rival.pipeline(&[script; 50]);
        }
    });
}

#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "builds a gigabyte of replies"]
    fn small_requests_with_large_replies_stay_within_the_memory_limit() {
        let cluster = start_keyed(1, &[]);
        let mut client = Raw::connect(&cluster.node("n1").redis);
        let sets = (0..64).map(|key| format!("s{key}"));
        sets.clone().for_each(|key| drop(client.call(&["SADD", &key, "m"])));
        let reads = sets.flat_map(|key| request(&["SRANDMEMBER", &key, "-100000"]).repeat(4));
        client.send_bytes(&reads.collect::<Vec<u8>>());
        (0..256).for_each(|_| assert_eq!(client.read().items().len(), 100_000));
        let peak = cluster.node("n1").process.as_ref().unwrap().memory("VmHWM");
        assert!(peak < 512 << 20, "{peak} bytes");
    }

    #[test]
    #[ignore = "waits until a stuck connection is given up"]
    fn a_pipeline_beyond_the_memory_limit_ends_with_an_error_instead_of_a_deadlock() {
        let cluster = start_keyed(1, &[]);
        let address = &cluster.node("n1").redis;
        let mut client = Raw::connect(address);
        let value = Value::bulk("v".repeat(1 << 20));
        let echo = request(&["ECHO", &value.text()]);
        for _ in 0..200 {
            client.socket().write_all(&echo).unwrap();
        }
        assert_eq!(Raw::connect(address).run("PING"), Value::status("PONG"));
        let last = std::iter::repeat_with(|| client.read()).find(|reply| *reply != value).unwrap();
        last.assert_error("send shorter pipelines");
        assert!(client.is_closed());
    }
}
