//! Copies a keyspace to a running Redis, with one `RESTORE` for each key.

use kvorum_client::{Bytes, Client, Level};
use kvorum_rdb::Writer;

use super::encoded::{Encoded, PIECE_BYTES};
use crate::export::values::Values;
use crate::import::redis::target::Restored;
use crate::{ExportError, ExportSummary, OnLoss, RedisTarget, StopSignal, Totals};

/// The most commands that are sent together.
const BATCH_KEYS: usize = 256;

/// Progress and diagnostics of an export to Redis.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum RedisExportEvent<'a> {
    /// Another key was stored.
    Stored(Totals),
    /// The target does not take a key.
    Skipped {
        /// The key.
        key: &'a [u8],
        /// Why not.
        reason: &'a str,
    },
}

/// Copies every key of the client's keyspace to `target`, with its type and expiry. `on_loss`
/// decides about keys with siblings or memcached flags. Before Redis 7, a stream loses the counters
/// that those servers lack.
///
/// Each value is from one instant, and replaces its key in one step. No key is deleted, so the
/// export can be repeated.
///
/// # Errors
/// If a value cannot be read, the target fails, or a stop is requested. A value that the target
/// refuses is an event, not an error.
pub async fn export_redis(
    client: &Client,
    level: Option<Level>,
    target: RedisTarget,
    on_loss: OnLoss,
    mut stop: StopSignal,
    on_event: impl FnMut(RedisExportEvent<'_>),
) -> Result<ExportSummary, ExportError> {
    let summary = ExportSummary::default();
    let restoring =
        Restoring { target, on_loss, queued: Vec::new(), queued_bytes: 0, summary, on_event };
    tokio::select! {
        result = restoring.run(Values::new(client, level)) => result,
        () = stop.requested() => Err(ExportError::Stopped { partial: None }),
    }
}

struct Restoring<F> {
    target: RedisTarget,
    on_loss: OnLoss,
    /// The keys whose commands wait in `target`, with their sizes.
    queued: Vec<(Bytes, usize)>,
    queued_bytes: usize,
    summary: ExportSummary,
    on_event: F,
}

impl<F: FnMut(RedisExportEvent<'_>)> Restoring<F> {
    async fn run(mut self, mut values: Values) -> Result<ExportSummary, ExportError> {
        let dialect = self.target.dialect();
        while let Some((key, parts)) = values.next().await? {
            let value = Encoded::new(key, parts, dialect).await?;
            self.restore(value).await?;
        }
        self.flush().await?;
        Ok(self.summary)
    }

    async fn restore(&mut self, mut value: Encoded) -> Result<(), ExportError> {
        if let Err(lost) = self.on_loss.admit(value.loss, &mut self.summary) {
            let reason =
                format!("Redis cannot represent its {lost}; --accept-loss copies the rest");
            self.settle(&value.key, value.size(), Restored::Refused(reason));
            return Ok(());
        }
        // By default, Redis does not check a payload, and would crash when it reads the wrong form.
        if value.head.has_disputed_size() && self.target.dialect().has_short_sizes.is_none() {
            let reason = "it has a field whose encoding depends on the server; allow the target's \
                          user XADD, DUMP and DEL, with which the export finds that out";
            self.settle(&value.key, value.size(), Restored::Refused(reason.to_owned()));
            return Ok(());
        }
        let mut writer = Writer::payload(value.head);
        let payload_bytes = writer.unwritten_bytes() + value.body_bytes;
        let limit = self.target.max_payload_bytes();
        // Redis would close the connection.
        if payload_bytes > limit {
            let reason = format!(
                "its {payload_bytes} bytes exceed the target's limit of {limit}; raise \
                 proto-max-bulk-len and client-query-buffer-limit there, or export to a file"
            );
            self.settle(&value.key, value.size(), Restored::Refused(reason));
            return Ok(());
        }
        if value.body_bytes <= PIECE_BYTES {
            writer.body(&value.next_piece()?.unwrap_or_default());
            self.target.queue(&value.key, value.expires_at_ms, &writer.finish());
            self.queued_bytes += value.size();
            self.queued.push((value.key.clone(), value.size()));
            if self.queued.len() >= BATCH_KEYS || self.queued_bytes >= PIECE_BYTES {
                self.flush().await?;
            }
            return Ok(());
        }
        self.target.begin_large(&value.key, value.expires_at_ms, payload_bytes).await?;
        while let Some(piece) = value.next_piece()? {
            writer.body(&piece);
            self.target.write(&writer.take()).await?;
        }
        self.target.write(&writer.finish()).await?;
        let restored = self.target.end_large(payload_bytes).await?;
        self.settle(&value.key, value.size(), restored);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ExportError> {
        let queued = std::mem::take(&mut self.queued);
        self.queued_bytes = 0;
        let results = self.target.send_queued(queued.len()).await?;
        for ((key, size), restored) in queued.into_iter().zip(results) {
            self.settle(&key, size, restored);
        }
        Ok(())
    }

    fn settle(&mut self, key: &[u8], size: usize, restored: Restored) {
        match restored {
            Restored::Stored => {
                self.summary.totals.count(size);
                (self.on_event)(RedisExportEvent::Stored(self.summary.totals));
            }
            Restored::Refused(reason) => {
                self.summary.skipped += 1;
                (self.on_event)(RedisExportEvent::Skipped { key, reason: &reason });
            }
        }
    }
}
