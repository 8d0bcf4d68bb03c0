//! Exports in Redis's own format: to an RDB file here, and to a running server in `rdb/restore.rs`.

mod encoded;
mod restore;

use kvorum_client::{Client, Keyspace, Level};
use kvorum_rdb::Writer;

use super::values::Values;
use crate::import::redis::target::Dialect;
use crate::keyspace::database_number;
use crate::{Destination, DumpWriter, ExportError, ExportSummary, OnLoss, StopSignal, Totals};
use encoded::{Encoded, PIECE_BYTES};
pub use restore::{RedisExportEvent, export_redis};

/// Writes keyspaces as an RDB file, and calls `progress` after each key. The keyspace `dbN` becomes
/// database N, and any other database 0. The format has no siblings or memcached flags.
///
/// Each value is from one instant, but the whole is not. The export cannot be resumed, and an
/// unfinished file is removed.
///
/// # Errors
/// If a value cannot be read, the destination cannot be written, `on_loss` refuses a key, or a stop
/// is requested.
///
/// # Panics
/// If two of the keyspaces would be the same database.
pub async fn export_rdb(
    client: &Client,
    keyspaces: &[Keyspace],
    level: Option<Level>,
    destination: Destination,
    on_loss: OnLoss,
    mut stop: StopSignal,
    mut progress: impl FnMut(Totals),
) -> Result<ExportSummary, ExportError> {
    let write_failed = |source| ExportError::Write { source, partial: None };
    let exporting = async {
        let mut output = DumpWriter::open(destination).map_err(write_failed)?;
        let mut summary = ExportSummary::default();
        let mut writer = Writer::file();
        let mut databases = Vec::new();
        for keyspace in keyspaces {
            let database = database_number(&keyspace.name).unwrap_or(0);
            assert!(!databases.contains(&database), "Redis refuses a key that occurs twice");
            databases.push(database);
            writer.select(database.into());
            let mut values = Values::new(&client.in_keyspace(keyspace.name.clone()), level);
            while let Some((key, parts)) = values.next().await? {
                let mut value = Encoded::new(key, parts, Dialect::default()).await?;
                if let Err(lost) = on_loss.admit(value.loss, &mut summary) {
                    return Err(ExportError::Lossy { key: value.key, lost });
                }
                writer.key(&value.key, value.expires_at_ms, value.head);
                while let Some(piece) = value.next_piece()? {
                    writer.body(&piece);
                    if writer.unwritten_bytes() >= PIECE_BYTES {
                        output.write(writer.take()).await.map_err(write_failed)?;
                    }
                }
                // A run of empty strings has no pieces.
                if writer.unwritten_bytes() >= PIECE_BYTES {
                    output.write(writer.take()).await.map_err(write_failed)?;
                }
                summary.streams_for_redis_7 += u64::from(value.head.needs_redis_7());
                summary.streams_with_disputed_sizes += u64::from(value.head.has_disputed_size());
                summary.totals.count(value.size());
                progress(summary.totals);
            }
        }
        output.write(writer.finish()).await.map_err(write_failed)?;
        output.finish().map_err(write_failed)?;
        Ok(summary)
    };
    tokio::select! {
        result = exporting => result,
        () = stop.requested() => Err(ExportError::Stopped { partial: None }),
    }
}
