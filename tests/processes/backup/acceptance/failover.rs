//! Five nodes are backed up under load while one dies, and restored into a single node.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::time::Instant;

use kvorum_client::Route;

use super::history::{History, allowed};
use super::load::{self, Load};
use super::{Job, scale, scan};
use crate::backup::harness::{Place, id_of};
use crate::harness::{Cluster, config, wait_for};

/// The size of a key and its value together.
const PAIR_BYTES: usize = 113;

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn five_nodes_under_load_lose_one_and_are_restored_into_a_single_node() {
    let pairs = scale("BACKUP_PAIRS", 1_000_000);
    let place = Place::directory();
    let mut source = Cluster::start(5, &["--partitions", "64", "--memory", "512MiB"]);
    import(&source, &place, pairs);
    let nodes = ["n1", "n2", "n3", "n4", "n5"];
    let load = Load::start(config(&source, &nodes).route(Route::default()), pairs);
    load.wait_for_writes(4000);

    // The rate makes the backup last some ten seconds. n1 is the first endpoint of `kvctl`.
    let rate = (pairs * PAIR_BYTES / 10).max(1024).to_string();
    let started = Instant::now();
    let command = place.command(Some(&source), "backup create", &["--rate", &rate]);
    let mut job = Job::start("backup while n1 dies", command);
    wait_for("the backup has started", || place.objects("backups").pop_first());
    load.wait_for_writes(200);
    source.node_mut("n1").kill();
    assert!(job.is_running(), "the backup ended before n1 was killed");
    let first = (id_of(&job.finish()), started..Instant::now());

    load.wait_for_writes(2000);
    let started = Instant::now();
    let command = place.command(Some(&source), "backup create", &["--rate", "unlimited"]);
    let created = Job::start("incremental backup without n1", command).finish();
    assert_eq!(created["parent"], first.0);
    let second = (id_of(&created), started..Instant::now());
    // Writes that neither backup may hold.
    load.wait_for_writes(2000);
    let history = load.stop();
    drop(source);

    let target = Cluster::start(1, &["--partitions", "8", "--engine", "sled"]);
    for ((id, during), flags) in [(first, &[][..]), (second, &["--replace", "--yes"])] {
        let flags = [&["--backup", &id], flags].concat();
        let name = format!("restore {}", flags.join(" "));
        Job::start(&name, place.command(Some(&target), "restore", &flags)).finish();
        assert_restored(&target, pairs, &history, &during);
    }
}

fn import(cluster: &Cluster, place: &Place, pairs: usize) {
    let path = cluster.path("pairs.tsv");
    let mut file = BufWriter::new(File::create(&path).unwrap());
    for number in 0..pairs {
        writeln!(file, "{}\t{}", load::key(number), load::value(number, 0)).unwrap();
    }
    file.flush().unwrap();
    let mut command = place.kvctl(Some(cluster));
    command.args(["--timeout", "30s", "-o", "json", "import"]).arg(path);
    Job::start("import", command).finish();
}

/// Asserts that untouched keys are equal, and that every other key is in a state that it had during
/// the backup.
fn assert_restored(target: &Cluster, pairs: usize, history: &History, backup: &Range<Instant>) {
    let end = history.keys().last().map_or(pairs, |last| pairs.max(last + 1));
    let mut restored = vec![None; end];
    scan(target, "default", |row| {
        assert!(matches!(&row.versions[..], [only] if only.expires_at_ms.is_none()), "{row:?}");
        let (number, version) = load::parse(&row.key, &row.versions[0].value);
        assert_eq!(restored[number].replace(version), None, "{row:?} is there twice");
    });
    let mut contended = 0;
    for (number, version) in restored.into_iter().enumerate() {
        let writes = history.get(&number).map_or(&[][..], Vec::as_slice);
        let allowed = allowed((number < pairs).then_some(0), writes, backup);
        assert!(
            allowed.contains(&version),
            "{} has version {version:?}, but had {allowed:?} during {backup:?}: {writes:?}",
            load::key(number)
        );
        contended += usize::from(allowed.len() > 1);
    }
    println!("the load wrote {} keys, {contended} of them during the backup", history.len());
    assert!(contended > 0, "the load wrote nothing during the backup");
}
