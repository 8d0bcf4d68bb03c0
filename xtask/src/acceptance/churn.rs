//! Twenty minutes of new keys that expire after a second. Garbage collection must keep a node's
//! disk use, its memory and the time of a full scan level.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::Context;
use crate::cluster::Cluster;

const MINUTES: usize = 20;
const BATCHES_PER_MINUTE: u32 = 12;
const BATCH_KEYS: u32 = 10_000;
const VALUE_BYTES: usize = 100;

/// The columns of a sample, each with the growth that counts as noise.
const COLUMNS: [(&str, f64); 3] = [("disk MB", 32.0), ("memory MB", 32.0), ("scan s", 1.0)];

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let (programs, directory) = (&context.optimised_programs()?, &context.directory);
    let cluster = Cluster::start(programs, 3, directory, &["--gc-grace", "10s"])?;
    cluster.kvctl(programs, 0, &["keyspace", "create", "sessions", "--ttl", "1s"])?;
    let file = directory.join("batch.tsv");
    let path = file.to_str().context("the target directory's path is not UTF-8")?;
    let start = Instant::now();
    let mut samples = Vec::new();
    println!("minute  {}", COLUMNS.map(|(name, _)| format!("{name:>10}")).concat());
    for batch in 1..=BATCHES_PER_MINUTE * MINUTES as u32 {
        let line = |key: u32| format!("{batch}-{key}\t{:x>VALUE_BYTES$}\n", key * batch);
        fs::write(&file, (0..BATCH_KEYS).map(line).collect::<String>())?;
        cluster.kvctl(programs, 0, &["-k", "sessions", "import", path])?;
        let next = start + Duration::from_secs(60) * batch / BATCHES_PER_MINUTE;
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
        if batch % BATCHES_PER_MINUTE == 0 {
            let scan_start = Instant::now();
            cluster.kvctl(programs, 0, &["-k", "sessions", "scan", "--keys-only"])?;
            let scan = scan_start.elapsed().as_secs_f64();
            let disk = size_bytes(&directory.join("n1")) as f64 / 1e6;
            let sample = [disk, cluster.resident_bytes(0)? as f64 / 1e6, scan];
            samples.push(sample);
            println!("{:>6}  {}", samples.len(), sample.map(|it| format!("{it:>10.2}")).concat());
        }
    }
    // The first two minutes fill the caches.
    let (early, late) = (&samples[2..7], &samples[MINUTES - 5..]);
    for (column, (name, noise)) in COLUMNS.into_iter().enumerate() {
        let peak = |samples: &[[f64; 3]]| samples.iter().map(|it| it[column]).fold(0.0, f64::max);
        let (early, late) = (peak(early), peak(late));
        ensure!(late <= early * 1.25 + noise, "{name} rose from {early:.2} to {late:.2}");
    }
    Ok(())
}

/// The total size of the files below a path. A file that is deleted meanwhile counts as empty.
fn size_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
