//! A bad day of three nodes under load: the disk of one fills up and has room again, another runs
//! out of descriptors, the third stands still. Errors come only from the node concerned, and what
//! was acknowledged stays.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvorum_client::{Client, Retry};
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::{
    Cluster, Process, SmallDisk, binary, block_on, client, config, for_each, wait_for,
    wait_until_no_hints,
};
use crate::resources::descriptors::limited;

/// What goes wrong, and whose clients may notice.
const TROUBLES: [(&str, Option<&str>); 5] = [
    ("nothing", None),
    ("the disk of n1 is full", Some("n1")),
    ("n2 has no descriptors left", Some("n2")),
    ("n3 stands still", Some("n3")),
    ("nothing again", None),
];
const LASTS: Duration = Duration::from_secs(3);
const WRITERS: usize = 4;
/// Longer than any trouble: what takes so long is not the machine that runs the tests.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Of one client: what was acknowledged, and the errors of each trouble.
#[derive(Default)]
struct Book {
    acknowledged: Vec<String>,
    errors: BTreeMap<usize, Vec<String>>,
}

/// Writes one key after the other through one node, until all troubles are over.
async fn write(client: Client, name: String, trouble: Arc<AtomicUsize>) -> Book {
    let mut book = Book::default();
    for n in 0.. {
        let before = trouble.load(Ordering::Relaxed);
        if before == TROUBLES.len() {
            return book;
        }
        let key = format!("{name}-{n}");
        match client.put(key.clone(), key.clone()).await {
            Ok(_) => book.acknowledged.push(key),
            // It may have begun under one and ended under the next.
            Err(error) => book.errors.entry(before).or_default().push(error.to_string()),
        }
        sleep(Duration::from_millis(10)).await;
    }
    book
}

/// Tests that take long: `cargo test` leaves them out, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn troubles_of_one_machine_are_noticed_by_its_own_clients_alone_and_lose_nothing() {
        let temp = tempfile::tempdir().unwrap();
        let Some(disk) = SmallDisk::mount(temp.path(), 400 << 10) else {
            println!("skipped: this process may not mount a small file system");
            return;
        };
        let mut cluster = Cluster::first_in(temp.path(), 3, &["--memory", "64MiB"]);
        let node = cluster.node_mut("n2");
        node.kill();
        node.launch_as(|command| limited(command, "-n 128"));
        node.wait_until_ready();
        cluster.wait_until_up(3);

        let endpoints =
            cluster.nodes.iter().map(|node| node.client.as_str()).collect::<Vec<_>>().join(",");
        let mut load = binary("kvbench");
        load.args([
            "run",
            "-e",
            &endpoints,
            "--workload",
            "a",
            "--records",
            "1000",
            "--value-size",
            "100",
        ]);
        load.args(["--clients", "8", "--rate", "500", "--duration", "15s", "--timeout", "2s"]);
        let load = Process::start("kvbench", load);

        let trouble = Arc::new(AtomicUsize::new(0));
        let books = block_on(async {
            let mut writers = JoinSet::new();
            for name in ["n1", "n2", "n3"] {
                let config = config(&cluster, &[name]).retry(Retry::OnceAround).timeout(TIMEOUT);
                let through = Client::lazy(config).unwrap();
                for writer in 0..WRITERS {
                    let (through, trouble) = (through.clone(), Arc::clone(&trouble));
                    writers.spawn(async move {
                        (name, write(through, format!("{name}-{writer}"), trouble).await)
                    });
                }
            }
            let mut idle: Vec<TcpStream> = Vec::new();
            for number in 0..TROUBLES.len() {
                trouble.store(number, Ordering::Relaxed);
                match number {
                    1 => disk.fill(10 << 10),
                    2 => idle.extend(
                        (0..200).map(|_| TcpStream::connect(&cluster.node("n2").client).unwrap()),
                    ),
                    3 => cluster.node_mut("n3").process().signal(Signal::STOP),
                    _ => {}
                }
                sleep(LASTS).await;
                match number {
                    1 => disk.make_room(),
                    2 => idle.clear(),
                    3 => cluster.node_mut("n3").process().signal(Signal::CONT),
                    _ => {}
                }
                // Until it is well again, its clients may still notice.
                let is_well =
                    |name: &str| cluster.kvctl(name, &["put", "well", "again"]).status.success();
                wait_for("all is well again", || {
                    ["n1", "n2", "n3"].into_iter().all(is_well).then_some(())
                });
            }
            trouble.store(TROUBLES.len(), Ordering::Relaxed);
            writers.join_all().await
        });
        drop(load);

        let mut acknowledged = Vec::new();
        for (name, mut book) in books {
            acknowledged.append(&mut book.acknowledged);
            for (number, errors) in book.errors {
                let (what, whose) = TROUBLES[number];
                eprintln!(
                    "while {what}: {} errors through {name}, such as: {}",
                    errors.len(),
                    errors[0]
                );
                assert_eq!(
                    whose,
                    Some(name),
                    "while {what} a client of {name} was told: {}",
                    errors[0]
                );
            }
        }
        eprintln!("{} writes were acknowledged", acknowledged.len());
        assert!(acknowledged.len() > 1000);
        cluster.wait_until_up(3);
        block_on(async {
            let through = client(&cluster, &["n1"]);
            wait_until_no_hints(&through).await;
            for_each(0..acknowledged.len(), 32, |n| {
                let (through, key) = (through.clone(), acknowledged[n].clone());
                async move {
                    let found = through.get(key.clone()).await.unwrap();
                    assert_eq!(
                        found.value().map(|value| &value[..]),
                        Some(key.as_bytes()),
                        "{key} was acknowledged"
                    );
                }
            })
            .await;
        });
        drop(cluster);
        drop(disk);
    }
}
