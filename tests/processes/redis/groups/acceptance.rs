//! Many clients, bounds on real time, and a stock job queue.

mod growth;
mod jobs;
mod million;
mod workers;

use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::{SINGLE, array, block, connect, subscribe};
use crate::harness::{Node, Process, assert_success, finish, raise_file_limit, wait_for};
use crate::redis::harness::{Value, start, words};
use crate::redis::server::fields;

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn thousands_of_waiting_clients_fit_the_budget_and_use_almost_no_cpu() {
    const EACH: usize = 5000;
    const BUDGET_MIB: u64 = 256;
    const IDLE: Duration = Duration::from_secs(10);
    raise_file_limit();
    let cluster = start(3, &[SINGLE, ["--memory", &format!("{BUDGET_MIB}MiB")]].concat());
    let processes = || cluster.nodes.iter().flat_map(|node| &node.process);
    let idle_cpu = || {
        let before: Duration = processes().map(Process::cpu_time).sum();
        std::thread::sleep(IDLE);
        processes().map(Process::cpu_time).sum::<Duration>() - before
    };
    let mut producer = connect(cluster.node("n2"), 0);
    assert_eq!(producer.run("SET created 1"), Value::ok());
    let without_clients = idle_cpu();

    // Together they take all connections that the port allows.
    let node = cluster.node("n1");
    let mut waiters = Vec::from_iter((0..EACH).map(|_| connect(node, 0)));
    // All at once would exceed the limit of operations in flight, and a slow node refuses some.
    let mut sent = 0;
    for batch in waiters.chunks_mut(500) {
        for waiter in batch {
            waiter.send(&["BLPOP", &format!("own:{sent}"), "jobs", "0"]);
            sent += 1;
        }
        wait_for(&format!("{sent} clients are blocked"), || {
            let info = fields(&connect(node, 0).run("INFO clients"), ':');
            (info["blocked_clients"] == sent.to_string()).then_some(())
        });
    }
    let subscribers = Vec::from_iter((0..EACH).map(|_| subscribe(node, "news")));
    let with_clients = idle_cpu();
    println!("CPU in {IDLE:?}: {with_clients:?}, and {without_clients:?} without clients");
    assert!(with_clients <= without_clients + IDLE / 50);

    assert_eq!(producer.run("PUBLISH news hello"), Value::Integer(EACH as i64));
    producer.run(&format!("RPUSH jobs{}", " job".repeat(EACH)));
    for (mut waiter, mut subscriber) in waiters.into_iter().zip(subscribers) {
        assert_eq!(waiter.read(), array("jobs job"));
        assert_eq!(subscriber.read(), array("message news hello"));
    }
    assert_eq!(producer.run("LLEN jobs"), Value::Integer(0));
    let peaks = Vec::from_iter(processes().map(|process| process.memory("VmHWM") >> 20));
    println!("peak memory: {peaks:?} MiB");
    assert!(peaks.iter().all(|peak| *peak <= BUDGET_MIB));
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn workers_on_all_nodes_get_a_fair_share_of_a_slow_queue() {
    const JOBS: usize = 150;
    /// Longer than the pauses of a contested queue, so that each job finds all workers waiting.
    const BETWEEN_JOBS: Duration = Duration::from_millis(50);
    let cluster = start(3, &SINGLE);
    // The producer's node has a head start, and so has the leader's.
    for producer in &cluster.nodes {
        let queue = format!("jobs-from-{}", producer.name);
        let mut producer = connect(producer, 0);
        let shares = std::thread::scope(|scope| {
            let workers = ["n1", "n2", "n3"].map(|node| {
                let pop = format!("BRPOP {queue} 0");
                let (mut worker, _) = block(cluster.node(node), 0, &pop);
                scope.spawn(move || {
                    let mut jobs = 0;
                    while worker.read().items()[1] != Value::bulk("stop") {
                        jobs += 1;
                        worker.send(&words(&pop));
                    }
                    jobs
                })
            });
            for _ in 0..JOBS {
                producer.run(&format!("LPUSH {queue} job"));
                std::thread::sleep(BETWEEN_JOBS);
            }
            producer.run(&format!("LPUSH {queue} stop stop stop"));
            workers.map(|worker| worker.join().unwrap())
        });
        println!("{queue}: {shares:?}");
        assert_eq!(shares.iter().sum::<usize>(), JOBS);
        assert!(shares.iter().all(|share| *share >= JOBS / 10), "{queue}: {shares:?}");
    }
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn expiries_and_timeouts_are_at_most_half_a_second_late() {
    let cluster = start(3, &SINGLE);
    let mut client = connect(cluster.node("n1"), 0);
    client.pipeline(&["CONFIG SET notify-keyspace-events Kx", "SET session 1"]);
    let mut subscriber = subscribe(cluster.node("n2"), "__keyspace@0__:session");
    // The second wait is longer than the timeout of a request.
    for seconds in [1, 12] {
        let start = Instant::now();
        client.run(&format!("SET session 1 EX {seconds}"));
        client.send(&["BLPOP", "jobs", &seconds.to_string()]);
        assert_eq!(subscriber.read().items()[2], Value::bulk("expired"));
        assert!(start.elapsed().as_millis() + 1 >= seconds * 1000);
        assert_eq!(client.read(), Value::NullArray);
        assert!(start.elapsed().as_millis() <= seconds * 1000 + 500, "{:?}", start.elapsed());
    }
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn sidekiq_runs_jobs_that_were_enqueued_through_another_node() {
    const APPLICATION: &str =
        concat!(env!("CARGO_MANIFEST_DIR"), "/processes/redis/groups/acceptance/sidekiq_app.rb");
    Command::new("sidekiq").arg("-V").output().expect("this test needs the package ruby-sidekiq");
    let cluster = start(3, &SINGLE);
    let command = |program, arguments: &[&str], node: &Node| {
        let mut command = Command::new(program);
        command.args(arguments).env("REDIS_URL", format!("redis://{}", node.redis));
        command
    };
    let arguments = ["-r", APPLICATION, "-q", "urgent", "-q", "default"];
    let workers = ["n2", "n3"]
        .map(|node| Process::start("sidekiq", command("sidekiq", &arguments, cluster.node(node))));
    assert_success(&finish(command("ruby", &[APPLICATION], cluster.node("n1"))), "the producer");
    for mut worker in workers {
        worker.signal(Signal::TERM);
        assert!(worker.wait().success());
    }
    for node in &cluster.nodes {
        assert_eq!(fields(&connect(node, 0).run("INFO"), ':')["kvorum_unsupported_commands"], "0");
    }
}
