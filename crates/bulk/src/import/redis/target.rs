//! The connection over which an export sends `RESTORE` to a running Redis.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use std::{fmt, io, mem};

use kvorum_redis::number::parse_integer;
use kvorum_tls::ClientTls;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::connection::{Commands, Connection, Reply, silence};
use super::{RedisError, RedisInfo, RedisSource, RedisUrl};

const MAX_REPLY_BYTES: usize = 64 << 10;
/// Redis's default for `proto-max-bulk-len`.
const DEFAULT_PAYLOAD_BYTES: usize = 512 << 20;
/// Room for the other arguments of `RESTORE` in the server's buffer.
const COMMAND_BYTES: usize = 2048;
/// The server replies once it has decoded a payload. It gets one more timeout for each such size.
const BYTES_PER_TIMEOUT: usize = 8 << 20;
/// The length of a string in a stream that servers encode in two ways.
const DISPUTED_BYTES: usize = 16_378;

/// A connection to the database that [`export_redis`](crate::export_redis) fills.
pub struct RedisTarget {
    connection: Connection,
    info: RedisInfo,
    patience: Duration,
    dialect: Dialect,
    max_payload_bytes: usize,
    queued: Commands,
}

/// How a server encodes streams.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Dialect {
    /// Whether it is older than Redis 7.
    pub(crate) lacks_counters: bool,
    /// See [`kvorum_rdb::Encoder::with_short_sizes`]. `None` if that is unknown.
    pub(crate) has_short_sizes: Option<bool>,
}

/// The result of one `RESTORE`.
pub(crate) enum Restored {
    Stored,
    /// The server does not take this value, but may take others.
    Refused(String),
}

impl RedisTarget {
    /// Connects, over TLS if `tls` is given. `patience` limits each wait for the server, also
    /// later.
    ///
    /// # Errors
    /// As [`RedisSource::connect`].
    pub async fn connect(
        url: &RedisUrl,
        tls: Option<&ClientTls>,
        patience: Duration,
    ) -> Result<RedisTarget, RedisError> {
        let source = RedisSource::connect(url, tls, patience).await?;
        let info = source.info().clone();
        let mut connection = source.connection;
        let dialect = Dialect {
            lacks_counters: major_version(&mut connection).await?.is_some_and(|major| major < 7),
            has_short_sizes: has_short_sizes(&mut connection).await?,
        };
        let argument_bytes = setting(&mut connection, "proto-max-bulk-len").await?;
        let buffer_bytes = setting(&mut connection, "client-query-buffer-limit").await?;
        let max_payload_bytes = argument_bytes
            .unwrap_or(DEFAULT_PAYLOAD_BYTES)
            .min(buffer_bytes.unwrap_or(usize::MAX).saturating_sub(COMMAND_BYTES));
        let queued = Commands::default();
        Ok(RedisTarget { connection, info, patience, dialect, max_payload_bytes, queued })
    }

    /// What the server has reported about itself.
    #[must_use]
    pub fn info(&self) -> &RedisInfo {
        &self.info
    }

    pub(crate) fn dialect(&self) -> Dialect {
        self.dialect
    }

    pub(crate) fn max_payload_bytes(&self) -> usize {
        self.max_payload_bytes
    }

    pub(crate) fn queue(&mut self, key: &[u8], expires_at_ms: Option<u64>, payload: &[u8]) {
        let time = time_argument(expires_at_ms);
        self.queued.push(&[b"RESTORE", key, time.as_bytes(), payload, b"REPLACE", b"ABSTTL"]);
    }

    /// Sends the `count` commands that were queued.
    pub(crate) async fn send_queued(&mut self, count: usize) -> Result<Vec<Restored>, RedisError> {
        let replies = self.connection.call_all(mem::take(&mut self.queued), count).await?;
        replies.into_iter().map(restored).collect()
    }

    /// Sends a `RESTORE` up to its payload, which must follow with [`write`](Self::write).
    pub(crate) async fn begin_large(
        &mut self,
        key: &[u8],
        expires_at_ms: Option<u64>,
        payload_bytes: usize,
    ) -> Result<(), RedisError> {
        let time = time_argument(expires_at_ms);
        let before = format!("*6\r\n$7\r\nRESTORE\r\n${}\r\n", key.len());
        let after = format!("\r\n${}\r\n{time}\r\n${payload_bytes}\r\n", time.len());
        self.write(&[before.as_bytes(), key, after.as_bytes()].concat()).await
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), RedisError> {
        let (requests, _) = self.connection.halves();
        let writing = async {
            requests.write_all(bytes).await?;
            requests.flush().await
        };
        Ok(timeout(self.patience, writing).await.map_err(|_| silence(self.patience))??)
    }

    /// Sends the rest of the command, and waits for its reply.
    pub(crate) async fn end_large(&mut self, payload_bytes: usize) -> Result<Restored, RedisError> {
        self.write(b"\r\n$7\r\nREPLACE\r\n$6\r\nABSTTL\r\n").await?;
        let (_, replies) = self.connection.halves();
        let mut timeouts_left = payload_bytes / BYTES_PER_TIMEOUT;
        loop {
            match replies.next(0).await {
                Err(RedisError::Io(error))
                    if error.kind() == io::ErrorKind::TimedOut && timeouts_left > 0 =>
                {
                    timeouts_left -= 1;
                }
                reply => return restored(reply?),
            }
        }
    }
}

impl fmt::Debug for RedisTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisTarget").field("info", &self.info).finish_non_exhaustive()
    }
}

/// Zero stands for no expiry, and Redis's times are signed.
fn time_argument(expires_at_ms: Option<u64>) -> String {
    expires_at_ms.map_or(0, |at_ms| at_ms.clamp(1, i64::MAX as u64)).to_string()
}

/// Errors with a code of their own, such as `OOM` and `READONLY`, would meet every later key too.
fn restored(reply: Reply) -> Result<Restored, RedisError> {
    match reply {
        Reply::Status(_) => Ok(Restored::Stored),
        Reply::Error(error) if error.starts_with("ERR ") && !error.starts_with("ERR unknown") => {
            Ok(Restored::Refused(format!("the target replies {}", error.escape_debug())))
        }
        other => Err(other.unexpected("RESTORE")),
    }
}

/// `None` if the server does not tell.
async fn major_version(connection: &mut Connection) -> Result<Option<u32>, RedisError> {
    let Reply::String(info) = connection.call(&[b"INFO", b"server"], MAX_REPLY_BYTES).await? else {
        return Ok(None);
    };
    let info = String::from_utf8_lossy(&info);
    let version = info.lines().find_map(|line| line.strip_prefix("redis_version:"));
    Ok(version.and_then(|version| version.split('.').next()?.parse().ok()))
}

/// `None` if the server does not tell, as hosted ones do not.
async fn setting(connection: &mut Connection, name: &str) -> Result<Option<usize>, RedisError> {
    let reply = connection.call(&[b"CONFIG", b"GET", name.as_bytes()], MAX_REPLY_BYTES).await?;
    let Reply::Strings(pair) = reply else { return Ok(None) };
    Ok(pair.get(1).and_then(|value| usize::try_from(parse_integer(value).ok()?).ok()))
}

/// Has the server encode a stream with a disputed size, under a random key that is deleted at once.
/// Its version would not tell, because the change can come with any patch release.
async fn has_short_sizes(connection: &mut Connection) -> Result<Option<bool>, RedisError> {
    let random = RandomState::new();
    let key = format!("kvorum-probe:{:016x}", random.hash_one("key"));
    // The server leaves random bytes uncompressed.
    let value: Vec<u8> = (0..DISPUTED_BYTES).map(|index| random.hash_one(index) as u8).collect();
    let mut commands = Commands::default();
    commands.push(&[b"XADD", key.as_bytes(), b"1-1", b"field", &value]);
    commands.push(&[b"DUMP", key.as_bytes()]);
    commands.push(&[b"DEL", key.as_bytes()]);
    let (sending, replies) = connection.send(commands);
    sending.await?;
    replies.next(MAX_REPLY_BYTES).await?;
    let dumped = replies.next(MAX_REPLY_BYTES).await?;
    replies.next(0).await?;
    let Reply::String(payload) = dumped else { return Ok(None) };
    // The size follows the value. Its longer form starts with a zero.
    let found = payload.windows(DISPUTED_BYTES + 1).find(|window| window.starts_with(&value));
    Ok(found.map(|window| window[DISPUTED_BYTES] != 0))
}
