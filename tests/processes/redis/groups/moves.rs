//! A database moves to other nodes while its clients write as fast as they can.

mod long {
    use std::sync::mpsc::{self, Receiver, TryRecvError};
    use std::thread;

    use crate::harness::{Cluster, wait_for};
    use crate::redis::harness::{Raw, Value, start};

    const WRITERS: usize = 4;
    const PIPELINE: usize = 50;

    #[derive(Debug, Default)]
    struct Increments {
        acknowledged: i64,
        indeterminate: i64,
    }

    /// Increments a counter, and writes new keys, until the sender of `stop` is dropped.
    fn write(mut client: Raw, writer: usize, stop: &Receiver<()>) -> Increments {
        let mut increments = Increments::default();
        while stop.try_recv() == Err(TryRecvError::Empty) {
            let round = increments.acknowledged;
            let mut commands = vec![format!("INCR counter{writer}")];
            for index in 1..PIPELINE {
                commands.push(format!("SET key{writer}:{round}:{index} {index:0100}"));
            }
            match &client.pipeline(&commands)[0] {
                Value::Integer(_) => increments.acknowledged += 1,
                error if error.is_retryable() => {}
                _ => increments.indeterminate += 1,
            }
        }
        increments
    }

    fn counter(cluster: &Cluster, writer: usize) -> i64 {
        let mut client = Raw::connect(&cluster.node("n1").redis);
        wait_for("the counter is read", || match client.run(&format!("INCRBY counter{writer} 0")) {
            Value::Integer(value) => Some(value),
            _ => None,
        })
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_journal_finishes_moving_under_a_saturating_load() {
        let mut cluster = start(3, &[]);
        let mut writers = Vec::new();
        for writer in 0..WRITERS {
            let client = Raw::connect(&cluster.node("n1").redis);
            let (stop, stopped) = mpsc::channel();
            writers.push((stop, thread::spawn(move || write(client, writer, &stopped))));
        }
        wait_for("the load runs", || Some(counter(&cluster, 0)).filter(|count| *count >= 20));

        // With four replicas, the new node gets every partition, so also that of the journal.
        cluster.join(&[]);
        cluster.wait_until_rebalanced("n1", 4);
        cluster.run("n1", &["layout", "replicate", "4"]);
        cluster.wait_until_rebalanced("n1", 4);
        let replicas = cluster.run("n1", &["ring", "-k", "db0", "counter0"]);
        assert!(replicas.contains("n4"), "{replicas}");

        for (writer, (stop, thread)) in writers.into_iter().enumerate() {
            drop(stop);
            let increments = thread.join().unwrap();
            let unacknowledged = counter(&cluster, writer) - increments.acknowledged;
            assert!(
                (0..=increments.indeterminate).contains(&unacknowledged),
                "counter{writer} is {unacknowledged} beyond its {increments:?}"
            );
        }
    }
}
