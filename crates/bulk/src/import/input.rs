//! Runs the blocking dump reader on its own thread, and passes its entries on in batches.

use kvorum_dump::{Entry, Error, Reader, Record};
use tokio::sync::mpsc;

const BATCH_ENTRIES: usize = 128;
const BATCH_BYTES: usize = 256 * 1024;

/// Reads to the end, or until the receiver is dropped.
pub(super) fn read(reader: Reader) -> mpsc::Receiver<Result<Vec<Entry>, Error>> {
    let (sender, receiver) = mpsc::channel(4);
    tokio::task::spawn_blocking(move || {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for entry in reader {
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    sender.blocking_send(Ok(batch))?;
                    return sender.blocking_send(Err(error));
                }
            };
            bytes += entry.record.as_ref().map_or(0, Record::size);
            batch.push(entry);
            // An idle importer does not wait for a full batch.
            let is_awaited = sender.capacity() == sender.max_capacity();
            if is_awaited || batch.len() >= BATCH_ENTRIES || bytes >= BATCH_BYTES {
                bytes = 0;
                sender.blocking_send(Ok(std::mem::take(&mut batch)))?;
            }
        }
        sender.blocking_send(Ok(batch))
    });
    receiver
}
