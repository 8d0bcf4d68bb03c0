//! The last phase of a verification: checks that all acknowledged writes are present once the
//! cluster has had time to recover.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_client::ScanOptions;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Mode;
use super::client::Worker;

/// A write that is still missing after this long is lost. Keys that are still unreadable get no
/// verdict.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Rereads each key until it has its last acknowledged value. Returns the number of keys that could
/// not be read.
pub(crate) async fn settle(workers: &[Arc<Worker>]) -> usize {
    let started = Instant::now();
    let ledger = &workers[0].job.ledger;
    let mut left = unseen(&workers[0]).await;
    let mut is_first = true;
    while !left.is_empty() && started.elapsed() < SETTLE_TIMEOUT {
        if !is_first {
            sleep(RETRY_DELAY).await;
        }
        left = read_all(workers, left, is_first, started + SETTLE_TIMEOUT).await;
        is_first = false;
    }
    let mut unread = 0;
    for (cell, found) in left {
        match found {
            Some(found) => {
                if let Some(lost) = ledger.lose(cell, found) {
                    workers[0].job.progress.warn(&lost);
                }
            }
            None => unread += 1,
        }
    }
    unread
}

/// Keys that are not yet up to date, each with the value last read, if any.
type Left = Vec<(usize, Option<u32>)>;

/// The keys to read individually. A set may be large, so keys that one scan finds are skipped.
async fn unseen(worker: &Worker) -> Left {
    let ledger = &worker.job.ledger;
    let mut is_seen = vec![false; ledger.keys()];
    if worker.job.mode == Mode::Set {
        let prefix = ledger.prefix().to_owned();
        let mut scan = worker.reading.scan(ScanOptions::new().prefix(prefix).keys_only());
        // If the scan fails, the remaining keys are read individually.
        while let Ok(Some(page)) = scan.next_page().await {
            for cell in page.rows.iter().filter_map(|row| ledger.cell(&row.key)) {
                is_seen[cell] = true;
            }
        }
    }
    let is_due = |cell: &usize| !is_seen[*cell] && ledger.newest(*cell).number > 0;
    (0..is_seen.len()).filter(is_due).map(|cell| (cell, None)).collect()
}

/// Reads `keys` with all clients concurrently, up to the deadline `until`. Returns those that are
/// still stale or unread. Stale reads count as violations only in the first round.
async fn read_all(workers: &[Arc<Worker>], keys: Left, is_first: bool, until: Instant) -> Left {
    let mut reading = JoinSet::new();
    let share = keys.len().div_ceil(workers.len());
    for (worker, keys) in workers.iter().zip(keys.chunks(share)) {
        let (worker, keys) = (Arc::clone(worker), keys.to_vec());
        reading.spawn(async move {
            let mut left = Left::new();
            for (cell, before) in keys {
                if Instant::now() >= until {
                    left.push((cell, before));
                    continue;
                }
                let newest = worker.job.ledger.newest(cell);
                match worker.get(cell).await {
                    Ok(found) if found >= newest.number => worker.check_read(cell, newest, found),
                    Ok(found) => {
                        if is_first {
                            worker.check_read(cell, newest, found);
                        }
                        left.push((cell, Some(found)));
                    }
                    Err(_) => left.push((cell, before)),
                }
            }
            left
        });
    }
    reading.join_all().await.concat()
}
