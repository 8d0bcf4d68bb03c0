//! Owns the end of a verification: whether everything that was acknowledged is there once the
//! cluster has had time to recover.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_client::ScanOptions;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Mode;
use super::client::Worker;

/// What is not there after so long is lost; what cannot be read by then is not judged.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);

/// Reads every key until it holds what it must. How many could not be read.
pub(crate) async fn settle(workers: &[Arc<Worker>]) -> usize {
    let begin = Instant::now();
    let ledger = &workers[0].job.ledger;
    let mut left = unseen(&workers[0]).await;
    let mut is_first = true;
    while !left.is_empty() && begin.elapsed() < PATIENCE {
        if !is_first {
            sleep(PAUSE).await;
        }
        left = read_all(workers, left, is_first, begin + PATIENCE).await;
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

/// Keys that do not hold yet what they must, and what they held last if that is known.
type Left = Vec<(usize, Option<u32>)>;

/// The keys to be read one by one. A set may be large, so what one scan finds of it is left out.
async fn unseen(worker: &Worker) -> Left {
    let ledger = &worker.job.ledger;
    let mut is_seen = vec![false; ledger.keys()];
    if worker.job.mode == Mode::Set {
        let prefix = ledger.prefix().to_owned();
        let mut scan = worker.reading.scan(ScanOptions::new().prefix(prefix).keys_only());
        // What a scan that fails does not find is read.
        while let Ok(Some(page)) = scan.next_page().await {
            for cell in page.rows.iter().filter_map(|row| ledger.cell(&row.key)) {
                is_seen[cell] = true;
            }
        }
    }
    let is_due = |cell: &usize| !is_seen[*cell] && ledger.newest(*cell).number > 0;
    (0..is_seen.len()).filter(is_due).map(|cell| (cell, None)).collect()
}

/// Reads these keys with all clients at once, until then; those that still miss something are left.
/// Only the first time a read that does is a violation of its own.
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
                    Ok(found) if found >= newest.number => worker.judge(cell, newest, found),
                    Ok(found) => {
                        if is_first {
                            worker.judge(cell, newest, found);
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
