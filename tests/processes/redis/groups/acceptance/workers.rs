//! The workers of four job queues outlive rolling restarts and conversions. Needs pip, npm and the
//! package ruby-sidekiq. Each library's job adds the library's name to the set `done`. The names of
//! the queues have tags, so that workers can wait with either placement.

use std::process::Command;

use rustix::process::Signal;

use crate::harness::{Process, assert_success, finish, wait_for};
use crate::placement::run;
use crate::redis::groups::connect;
use crate::redis::harness::{Value, start, words};

/// Cargo runs tests in the directory of their package.
const SCRIPTS: &str = "processes/redis/groups/acceptance/workers";
pub(super) const LIBRARIES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/job-queues");
const ROUNDS: usize = 10;
const WORKERS: [&str; 4] = [
    "python3 -m celery -A tasks worker --concurrency 1",
    "python3 -m rq.cli worker {rq}",
    "sidekiq --require ./job.rb --concurrency 2",
    "node queue.js work",
];
const PRODUCERS: [&str; 3] = ["python3 tasks.py", "ruby job.rb", "node queue.js add"];

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn workers_survive_rolling_restarts_and_conversions() {
    for install in [
        "python3 -m pip install --upgrade celery[redis]~=5.7 rq~=2.0 --target",
        "npm install bullmq@6 ioredis@6 --prefix",
    ] {
        assert_success(&command(install, "").arg(LIBRARIES).output().expect(install), install);
    }
    let mut cluster = start(3, &[]);
    let address = cluster.node("n1").redis.clone();
    let mut workers = WORKERS.map(|line| Process::start(line, command(line, &address)));
    for round in 0..=ROUNDS {
        if round > 0 {
            for name in ["n1", "n2", "n3"] {
                cluster.node_mut(name).stop();
                cluster.node_mut(name).restart();
                cluster.wait_until_up(3);
            }
            for placement in ["tag", "single"] {
                run(&cluster, &format!("keyspace convert db0 --placement {placement} --yes"));
            }
        }
        for line in PRODUCERS {
            assert_success(&finish(command(line, &address)), line);
        }
        let mut client = connect(cluster.node("n2"), 0);
        wait_for(&format!("each worker has run its job of round {round}"), || {
            for worker in &mut workers {
                assert_eq!(worker.ended(), None, "in round {round}");
            }
            Some(client.run("SCARD done")).filter(|count| *count == Value::Integer(4))
        });
        client.run("DEL done");
    }
    for mut worker in workers {
        worker.signal(Signal::TERM);
        worker.wait();
    }
}

pub(super) fn command(line: &str, address: &str) -> Command {
    let words = words(line);
    let mut command = Command::new(words[0]);
    command.current_dir(SCRIPTS).args(&words[1..]);
    command.env("PYTHONPATH", LIBRARIES).env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("NODE_PATH", format!("{LIBRARIES}/node_modules"));
    for name in ["REDIS_URL", "RQ_REDIS_URL"] {
        command.env(name, format!("redis://{address}"));
    }
    command
}
