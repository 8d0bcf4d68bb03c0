use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use super::*;

/// A `Commit` that counts groups instead of writing them.
#[derive(Default)]
struct Counting {
    next: AtomicU64,
    groups: Mutex<Vec<usize>>,
    running: AtomicU64,
    fail: bool,
}

impl Commit for Counting {
    fn commit(&self, group: &[Request]) -> Result<Sequence> {
        assert_eq!(
            self.running.fetch_add(1, Ordering::SeqCst),
            0,
            "one group is written at a time"
        );
        let operations: u64 = group.iter().map(|request| request.batch.len() as u64).sum();
        let before = self.next.fetch_add(operations, Ordering::SeqCst);
        self.groups.lock().unwrap().push(group.len());
        std::thread::yield_now();
        self.running.fetch_sub(1, Ordering::SeqCst);
        if self.fail { Err(Error::Poisoned("injected failure".into())) } else { Ok(before) }
    }

    fn on_group_complete(&self) {}

    fn time(&self) -> Option<Instant> {
        None
    }

    fn tick(&self) -> Option<Duration> {
        None
    }
}

fn batch(operations: usize) -> Batch {
    let mut batch = Batch::new();
    (0..operations).for_each(|_| batch.put(b"key", b"value").unwrap());
    batch
}

#[test]
fn a_single_writer_commits_its_own_batch() {
    let (queue, commit) = (Queue::default(), Counting::default());
    assert_eq!(queue.write(&commit, batch(3), Durability::Always).unwrap(), 3);
    assert_eq!(queue.write(&commit, batch(2), Durability::Never).unwrap(), 5);
    assert_eq!(*commit.groups.lock().unwrap(), [1, 1]);
}

#[test]
fn submitted_batches_join_the_next_group() {
    let (queue, commit) = (Queue::default(), Counting::default());
    let first = queue.submit(&commit, batch(1), Durability::Never, None).unwrap();
    let second = queue.submit(&commit, batch(4), Durability::Never, None).unwrap();
    assert!(first.result().is_none());
    assert_eq!(queue.write(&commit, batch(1), Durability::Never).unwrap(), 6);
    assert_eq!((first.result().unwrap().unwrap(), second.result().unwrap().unwrap()), (1, 5));
    assert_eq!(*commit.groups.lock().unwrap(), [3]);
    assert!(!queue.serve_once(&commit));
}

#[test]
fn a_failure_is_reported_to_the_whole_group() {
    let (queue, commit) = (Queue::default(), Counting { fail: true, ..Counting::default() });
    let notified = Arc::new(AtomicU64::new(0));
    let count = notified.clone();
    let callback: Callback = Box::new(move |outcome| {
        count.fetch_add(u64::from(outcome.is_err()), Ordering::SeqCst);
    });
    let submitted = queue.submit(&commit, batch(1), Durability::Never, Some(callback)).unwrap();
    assert!(queue.write(&commit, batch(1), Durability::Never).is_err());
    assert!(submitted.result().unwrap().is_err());
    assert_eq!(notified.load(Ordering::SeqCst), 1);
}

#[test]
fn many_writers_are_all_served_once_and_in_order() {
    let (queue, commit) = (Queue::default(), Counting::default());
    let numbers = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let log = scope.spawn(|| queue.serve_all(&commit));
        let writers: Vec<_> = (0..8)
            .map(|writer| {
                let (queue, commit, numbers) = (&queue, &commit, &numbers);
                scope.spawn(move || {
                    for round in 0..500 {
                        let durability = if (round + writer) % 7 == 0 {
                            Durability::Always
                        } else {
                            Durability::Never
                        };
                        let number = match (round + writer) % 3 {
                            0 => {
                                let done =
                                    queue.submit(commit, batch(1), durability, None).unwrap();
                                queue.wait(commit, &done, false)
                            }
                            _ => queue.write(commit, batch(1), durability),
                        };
                        numbers.lock().unwrap().push(number.unwrap());
                    }
                })
            })
            .collect();
        for writer in writers {
            writer.join().unwrap();
        }
        queue.finish(&commit);
        log.join().unwrap();
    });
    let mut numbers = numbers.into_inner().unwrap();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=4_000).collect::<Vec<_>>());
    assert!(queue.write(&commit, batch(1), Durability::Never).is_err());
}

#[test]
fn the_wal_thread_commits_asynchronous_writes() {
    let (queue, commit) = (Queue::default(), Counting::default());
    let (notified, outcomes) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let log = scope.spawn(|| queue.serve_all(&commit));
        for _ in 0..1_000 {
            let notified = notified.clone();
            let callback: Callback =
                Box::new(move |outcome| notified.send(outcome.unwrap()).unwrap());
            queue.submit(&commit, batch(1), Durability::Never, Some(callback)).unwrap();
        }
        assert!(outcomes.iter().take(1_000).is_sorted());
        queue.finish(&commit);
        log.join().unwrap();
    });
}

#[test]
fn close_waits_for_the_leader() {
    struct Slow(Counting);

    impl Commit for Slow {
        fn commit(&self, group: &[Request]) -> Result<Sequence> {
            if self.0.next.load(Ordering::SeqCst) == 0 {
                // The test clears this once it has queued a write behind the leader.
                self.0.running.store(1, Ordering::SeqCst);
                while self.0.running.load(Ordering::SeqCst) == 1 {
                    std::thread::yield_now();
                }
            }
            // Gives a `finish` that does not wait the time to return.
            std::thread::sleep(Duration::from_millis(30));
            self.0.commit(group)
        }

        fn on_group_complete(&self) {}

        fn time(&self) -> Option<Instant> {
            None
        }

        fn tick(&self) -> Option<Duration> {
            None
        }
    }

    let (queue, commit) = (Queue::default(), Slow(Counting::default()));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| queue.write(&commit, batch(1), Durability::Always));
        while commit.0.running.load(Ordering::SeqCst) == 0 {
            std::thread::yield_now();
        }
        let late = queue.submit(&commit, batch(1), Durability::Always, None).unwrap();
        commit.0.running.store(0, Ordering::SeqCst);
        queue.finish(&commit);
        assert_eq!(commit.0.next.load(Ordering::SeqCst), 2, "both are written");
        assert_eq!(late.result().unwrap().unwrap(), 2);
        assert_eq!(writer.join().unwrap().unwrap(), 1);
    });
    // A completion callback may close the queue too.
    let queue = Arc::new(Queue::default());
    let (closed, commit) = (Arc::clone(&queue), Counting::default());
    let callback: Callback = Box::new(move |_| closed.finish(&Counting::default()));
    queue.submit(&commit, batch(1), Durability::Never, Some(callback)).unwrap();
    assert!(queue.serve_once(&commit));
}
