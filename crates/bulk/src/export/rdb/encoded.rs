//! One value in Redis's format. Its head states its size, so a large body waits in a file.

use std::io::{self, Read, Seek, Write};

use kvorum_client::Bytes;
use kvorum_dump::{Expiry, Loss};
use kvorum_rdb::{Element, Encoder, Head};
use kvorum_redis::Kind;
use kvorum_redis::collections::Collection;
use kvorum_redis::collections::rdb::{encode, rdb_kind};
use tempfile::SpooledTempFile;

use crate::ExportError;
use crate::export::values::{Parts, value_failed};
use crate::import::redis::target::Dialect;
use crate::pages::explained;

/// A body of up to this size stays in memory, and is one piece.
pub(super) const PIECE_BYTES: usize = 1 << 20;

pub(super) struct Encoded {
    pub(super) key: Bytes,
    pub(super) expires_at_ms: Option<u64>,
    pub(super) head: Head,
    pub(super) body_bytes: usize,
    /// What the format has dropped.
    pub(super) loss: Loss,
    body: SpooledTempFile,
}

impl Encoded {
    /// Encodes the newest value of a key.
    pub(super) async fn new(
        key: Bytes,
        parts: Parts,
        dialect: Dialect,
    ) -> Result<Encoded, ExportError> {
        let result = Encoded::encode(key.clone(), parts, dialect).await;
        result.map_err(|source| value_failed(key, source))
    }

    async fn encode(key: Bytes, parts: Parts, dialect: Dialect) -> io::Result<Encoded> {
        let mut body = SpooledTempFile::new(PIECE_BYTES);
        let mut started = None;
        let mut loss = Loss::default();
        let mut expires_at_ms = None;
        let mut bytes = Vec::new();
        for record in parts {
            let record = record?;
            let value = &record.values[0];
            let kind = Kind::from_tag(value.tag).ok_or_else(unknown_type)?;
            if started.is_none() {
                loss.siblings = record.values.len() > 1;
                loss.flags = value.flags != 0;
            }
            let encoder = started.get_or_insert_with(|| {
                let mut encoder = Encoder::new(rdb_kind(kind));
                if dialect.lacks_counters {
                    encoder = encoder.without_counters();
                }
                if dialect.has_short_sizes == Some(true) {
                    encoder = encoder.with_short_sizes();
                }
                encoder
            });
            if kind == Kind::String {
                encoder.push(Element::Piece(value.bytes.clone()), &mut bytes);
            } else {
                let elements = Collection::decode(kind, &value.bytes).map_err(io::Error::other)?;
                encode(elements, encoder, &mut bytes);
            }
            body.write_all(&bytes).map_err(explained)?;
            bytes.clear();
            if let Expiry::At(unix_ms) = value.expiry {
                expires_at_ms = Some(unix_ms);
            }
            if value.part.is_some() {
                // Lets a stop request through.
                tokio::task::yield_now().await;
            }
        }
        let head = started.ok_or_else(|| io::Error::other("it is empty"))?.finish(&mut bytes);
        body.write_all(&bytes).map_err(explained)?;
        let body_bytes = body.stream_position()? as usize;
        body.rewind()?;
        Ok(Encoded { key, expires_at_ms, head, body_bytes, loss, body })
    }

    /// The next bytes of the body, or `None` after the last.
    pub(super) fn next_piece(&mut self) -> Result<Option<Vec<u8>>, ExportError> {
        let mut piece = Vec::new();
        match (&mut self.body).take(PIECE_BYTES as u64).read_to_end(&mut piece) {
            Ok(0) => Ok(None),
            Ok(_) => Ok(Some(piece)),
            Err(error) => Err(value_failed(self.key.clone(), explained(error))),
        }
    }

    /// The size of the key and its value.
    pub(super) fn size(&self) -> usize {
        self.key.len() + self.body_bytes
    }
}

fn unknown_type() -> io::Error {
    io::Error::other("its type is unknown; use a program of the nodes' version")
}
