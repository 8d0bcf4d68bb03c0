//! A session store with expiry. Each value starts with its expiry time in seconds, and a compaction
//! filter removes expired entries. Also shows snapshots, checkpoints and metrics.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kvorum_lsm::{Db, Decision, Result};

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs()
}

fn has_expired(value: &[u8]) -> bool {
    value.first_chunk().is_some_and(|end| u64::from_be_bytes(*end) <= now())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let filter =
        |_: &[u8], value: &[u8]| if has_expired(value) { Decision::Remove } else { Decision::Keep };
    let db = Db::at(dir.path().join("sessions")).compaction_filter(filter).open()?;

    for user in 0..10_u64 {
        let end = if user < 5 { now() } else { now() + 3600 };
        db.put(format!("session/{user}"), [&end.to_be_bytes()[..], b"some state"].concat())?;
    }
    let snapshot = db.snapshot();
    db.delete("session/9")?;

    db.compact_range::<str>(..)?;
    println!(
        "now: {}, in the snapshot: {}",
        db.prefix("session/").count(),
        snapshot.prefix("session/").count()
    );
    drop(snapshot);
    db.compact_range::<str>(..)?;
    println!("after releasing the snapshot: {}", db.prefix("session/").count());

    db.checkpoint(dir.path().join("copy"))?;
    let metrics = db.metrics();
    println!(
        "{} entries were filtered, {} compactions, {} bytes",
        metrics.filtered,
        metrics.compactions,
        metrics.table_bytes()
    );
    db.close()?;
    Ok(())
}
