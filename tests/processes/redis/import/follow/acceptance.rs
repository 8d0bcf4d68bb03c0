//! Moving in and out at full scale, and from other versions. `cargo xtask acceptance follow` runs
//! these with optimised programs. `FOLLOW_KEYS` sets the number of keys (a million), and
//! `KVORUM_TEST_SERVERS` names the directory in which the servers are installed.

use std::time::Instant;

use rustix::process::Signal;

use super::contents::{assert_equal, contents};
use super::follower::{Follower, Link};
use super::load::{Load, fill};
use super::{SOURCE_FLAGS, full_syncs, run, wait_until_copied};
use crate::harness::{run_alone, wait_for};
use crate::redis::harness::{Raw, RedisServer, Value, start};

const MEMORY_BUDGET_BYTES: u64 = 128 << 20;

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn older_and_newer_servers_are_followed() {
    for folder in ["redis-6.2", "redis-8.8", "valkey-9"] {
        let real = RedisServer::start_program(&RedisServer::installed(folder), &SOURCE_FLAGS);
        let cluster = start(1, &[]);
        let mut source = Raw::connect(&real.address);
        fill(&mut source, 300);
        let load = Load::start(&real.address, 300, 1);
        let mut follower = Follower::start(&cluster, &real.address);
        follower.expect("to cut over");
        source.pipeline(&["HSET fields a 1 b 2 c 3", "XADD log 1-1 a 1", "XADD log 2-1 a 2"]);
        wait_until_copied(&follower, &mut source, &cluster.node("n1").redis);
        // Kvorum lacks these commands, and each server lacks some.
        source.pipeline(&[
            "HSETEX fields FIELDS 1 d 4",
            "HINCRBYFLOAT fields a 0.5",
            "HGETDEL fields FIELDS 1 b",
            "XDELEX log IDS 1 1-1",
            "BITOP DIFF mask bits:1 bits:2",
            "SET relative 1 EX 100000",
        ]);
        load.stop();
        follower.finish();
        run(&cluster, &format!("import redis://{} --compare", real.address));
        let mut copy = Raw::connect(&cluster.node("n1").redis);
        for read in ["HMGET fields a b c d", "XRANGE log - +", "GET mask", "GET total"] {
            assert_eq!(copy.run(read), source.run(read), "{folder}: {read}");
        }
    }
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_large_redis_moves_in_through_failures_and_out_again() {
    run_alone();
    let keys = std::env::var("FOLLOW_KEYS").map_or(1_000_000, |text| text.parse().unwrap());
    let valkey = RedisServer::installed("valkey-9");
    let real = RedisServer::start_with(&SOURCE_FLAGS);
    let mut cluster = start(3, &[]);
    let mut source = Raw::connect(&real.address);
    fill(&mut source, keys);
    let load = Load::start(&real.address, keys, (keys / 50_000).max(2));
    let link = Link::to(&real.address);
    let mut peak_bytes = 0;
    let mut note_memory = |follower: &Follower| {
        peak_bytes = follower.process.memory("VmHWM").max(peak_bytes);
    };

    println!("killing kvctl during the first copy");
    let mut follower = Follower::start(&cluster, &link.address);
    let mut copy = Raw::connect(&cluster.node("n1").redis);
    follower.wait_until("it has stored keys", || match copy.run("DBSIZE") {
        Value::Integer(count) => count as usize > keys / 10,
        _ => false,
    });
    follower.process.kill();
    let started = Instant::now();
    follower = Follower::start(&cluster, &link.address);
    follower.expect("to cut over");
    println!("copied {keys} keys and caught up in {:.1?}", started.elapsed());
    let syncs = full_syncs(&mut source);

    // One of them leads the database, and one serves the connection of kvctl.
    for (killed, other) in [("n1", "n2"), ("n2", "n3"), ("n3", "n1")] {
        println!("killing {killed}");
        cluster.node_mut(killed).kill();
        wait_until_copied(&follower, &mut source, &cluster.node(other).redis);
        cluster.node_mut(killed).restart();
        cluster.wait_until_up(3);
    }

    println!("cutting the link until the sessions have expired in the copy");
    let mut copy = Raw::connect(&cluster.node("n1").redis);
    let mut wait_until_expired = || {
        wait_for("sessions expire", || {
            (copy.run("EXISTS session:0 session:49") == Value::Integer(0)).then_some(())
        });
    };
    link.cut();
    wait_until_expired();
    link.heal();
    wait_until_copied(&follower, &mut source, &cluster.node("n1").redis);

    println!("killing kvctl for as long");
    note_memory(&follower);
    follower.process.kill();
    wait_until_expired();
    follower = Follower::start(&cluster, &link.address);
    follower.expect("to cut over");
    assert_eq!(full_syncs(&mut source), syncs, "every failure was resumed:\n{}", follower.log());

    load.lengthen_ttls();
    wait_until_copied(&follower, &mut source, &cluster.node("n1").redis);
    note_memory(&follower);
    load.stop();
    let stopped = Instant::now();
    follower.process.signal(Signal::INT);
    println!("{}", follower.process.line("caught up with"));
    println!("the writers paused for {:.1?}", stopped.elapsed());
    assert_eq!(follower.process.wait().code(), Some(0), "{}", follower.log());
    println!("the peak memory of kvctl was {} MiB", peak_bytes >> 20);
    assert!(peak_bytes <= MEMORY_BUDGET_BYTES);

    let original = contents(&mut source);
    assert_equal(&contents(&mut Raw::connect(&cluster.node("n1").redis)), &original, 0);
    let started = Instant::now();
    let compared = run(&cluster, &format!("import redis://{} --compare", real.address));
    println!("{} after {:.1?}", compared.trim_end(), started.elapsed());
    drop(real);

    let file = cluster.path("back.rdb");
    print!("{}", run(&cluster, &format!("export {}", file.display())));
    let directory = file.parent().unwrap().to_str().unwrap();
    for program in ["redis-server", &valkey] {
        let flags = ["--dir", directory, "--dbfilename", "back.rdb"];
        let server = RedisServer::start_program(program, &flags);
        let mut loaded = Raw::connect(&server.address);
        wait_for("the file is loaded", || {
            (loaded.run("PING") == Value::status("PONG")).then_some(())
        });
        assert_equal(&contents(&mut loaded), &original, 0);
        println!("{program} has the same {} keys", original.len());
    }
}
