//! A reliable queue, with producers and consumers on all nodes, while each node fails in turn.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use crate::harness::{Cluster, WAIT_TIMEOUT, wait_for};
use crate::redis::groups::{SINGLE, connect};
use crate::redis::harness::{Raw, Value, request, start, words};

const JOBS: usize = 100_000;
const BATCH: usize = 50;
const JOBS_PER_LIST: usize = 500;
const CONSUMERS_PER_NODE: usize = 16;
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Default)]
struct Load {
    next_job: AtomicUsize,
    pushed: Mutex<Vec<String>>,
    /// Each job that a consumer has received, and the list that it asked for.
    moved: Mutex<Vec<(String, String)>>,
    is_over: AtomicBool,
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn every_acknowledged_job_is_in_exactly_one_list_after_kills_and_pauses() {
    let mut cluster = start(3, &SINGLE);
    let addresses = Vec::from_iter(cluster.nodes.iter().map(|node| node.redis.clone()));
    let load = Load::default();
    thread::scope(|scope| {
        for address in &addresses {
            scope.spawn(|| load.repeat(address, Load::produce));
            for _ in 0..CONSUMERS_PER_NODE {
                scope.spawn(|| load.repeat(address, Load::consume));
            }
        }
        let faults = scope.spawn(|| fail_each_node(&mut cluster, &load)).join();
        load.is_over.store(true, Ordering::Relaxed);
        faults.unwrap();
    });

    let mut lists = vec!["queue".to_owned()];
    lists.extend((0..=load.moves() / JOBS_PER_LIST).map(|list| format!("done:{list}")));
    let mut client = connect(cluster.node("n1"), 0);
    client.run("MULTI");
    client.pipeline(&Vec::from_iter(lists.iter().map(|list| format!("LRANGE {list} 0 -1"))));
    let mut places = BTreeMap::new();
    for (list, jobs) in lists.iter().zip(client.run("EXEC").items()) {
        for job in jobs.items() {
            assert_eq!(places.insert(job.text(), list), None, "{job:?} is also in {list}");
        }
    }
    println!("{} jobs are stored, and consumers have received {}", places.len(), load.moves());
    for job in load.pushed.into_inner().unwrap() {
        assert!(places.contains_key(&job), "{job} is lost");
    }
    for (job, list) in load.moved.into_inner().unwrap() {
        assert_eq!(places.remove(&job), Some(&list), "the move of {job} was undone or repeated");
    }
}

fn fail_each_node(cluster: &mut Cluster, load: &Load) {
    // Thirteen phases, each in ten steps with a timeout of their own.
    let progress = || {
        for _ in 0..10 {
            let goal = load.moves() + JOBS.div_ceil(130);
            wait_for("jobs move", || (load.moves() >= goal).then_some(()));
        }
    };
    progress();
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).kill();
        progress();
        cluster.node_mut(name).restart();
        cluster.wait_until_up(3);
        progress();
    }
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).process().signal(Signal::STOP);
        progress();
        cluster.node_mut(name).process().signal(Signal::CONT);
        cluster.wait_until_up(3);
        progress();
    }
}

impl Load {
    fn moves(&self) -> usize {
        self.moved.lock().unwrap().len()
    }

    fn repeat(&self, address: &str, step: fn(&Self, &mut Raw) -> io::Result<()>) {
        let is_running = || !self.is_over.load(Ordering::Relaxed);
        while is_running() {
            if let Ok(stream) = TcpStream::connect(address) {
                stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
                let mut client = Raw::over(stream);
                while is_running() && step(self, &mut client).is_ok() {}
            }
            thread::sleep(10 * PAUSE);
        }
    }

    /// Pushes only to an empty queue, so that consumers keep blocking.
    fn produce(&self, client: &mut Raw) -> io::Result<()> {
        if try_run(client, "LLEN queue")? != Value::Integer(0) {
            thread::sleep(PAUSE);
            return Ok(());
        }
        let first = self.next_job.fetch_add(BATCH, Ordering::Relaxed);
        let jobs = (first..first + BATCH).map(|job| job.to_string());
        let pushes = jobs.clone().flat_map(|job| request(&["LPUSH", "queue", &job]));
        client.socket().write_all(&Vec::from_iter(pushes))?;
        for job in jobs {
            if let Value::Integer(_) = client.try_read()? {
                self.pushed.lock().unwrap().push(job);
            }
        }
        Ok(())
    }

    fn consume(&self, client: &mut Raw) -> io::Result<()> {
        let list = format!("done:{}", self.moves() / JOBS_PER_LIST);
        match try_run(client, &format!("BLMOVE queue {list} RIGHT LEFT 1"))? {
            job @ Value::Bulk(_) => self.moved.lock().unwrap().push((job.text(), list)),
            _ => thread::sleep(PAUSE),
        }
        Ok(())
    }
}

fn try_run(client: &mut Raw, command: &str) -> io::Result<Value> {
    client.socket().write_all(&request(&words(command)))?;
    client.try_read()
}
