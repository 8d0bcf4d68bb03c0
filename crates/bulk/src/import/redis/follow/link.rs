//! The replica's side of Redis's replication protocol: `PSYNC`, the transfer of the snapshot, and
//! the stream with its acknowledgements.

use std::cell::Cell;
use std::convert::Infallible;
use std::fs::File;
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::FollowError;
use super::mirror::Position;
use super::spool::Spool;
use crate::import::redis::connection::{Commands, Connection, Replies, Reply};
use crate::import::redis::servers::RedisAddress;
use crate::{RedisError, RedisSource};

/// An idle primary sends a `PING` every ten seconds.
const MIN_PATIENCE: Duration = Duration::from_secs(30);
/// After a diskless transfer, the primary sends nothing until it has an acknowledgement.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(200);
/// The length of the random mark that ends a diskless transfer.
const MARK_BYTES: usize = 40;
const MAX_INFO_BYTES: usize = 64 << 10;

pub(super) struct Link {
    connection: Connection,
    pub(super) history: Rc<str>,
    /// The offset up to which the stream has been received.
    pub(super) offset: u64,
}

/// How a source responds to `PSYNC`.
pub(super) enum Handshake {
    /// The stream continues where it was asked to.
    Continued(Link),
    /// A snapshot comes first.
    Snapshot(Link),
    Refused(String),
}

impl Link {
    /// Opens a connection on which [`Link::start`] can be called.
    pub(super) async fn connect(mut address: RedisAddress) -> Result<RedisSource, RedisError> {
        address.patience = address.patience.max(MIN_PATIENCE);
        address.connect(0).await
    }

    /// Asks for the stream after an offset of a history, or for a snapshot.
    pub(super) async fn start(
        source: RedisSource,
        from: Option<(&Rc<str>, u64)>,
    ) -> Result<Handshake, RedisError> {
        let mut connection = source.connection;
        let capabilities: [&[u8]; 5] = [b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"];
        if let Reply::Error(error) = connection.call(&capabilities, 0).await? {
            return refusal("REPLCONF", error);
        }
        let (history, next) = match from {
            Some((history, offset)) => (&**history, (offset + 1).to_string()),
            None => ("?", "-1".to_owned()),
        };
        let mut commands = Commands::default();
        commands.push(&[b"PSYNC", history.as_bytes(), next.as_bytes()]);
        let (sending, replies) = connection.send(commands);
        sending.await?;
        replies.skip_newlines().await?;
        let status = match replies.next(0).await? {
            Reply::Status(status) => status,
            Reply::Error(error) => return refusal("PSYNC", error),
            _ => return Err(RedisError::Protocol),
        };
        let link = |history: &str, offset| Link { connection, history: history.into(), offset };
        match (&status.split(' ').collect::<Vec<_>>()[..], from) {
            (["CONTINUE"], Some((_, offset))) => Ok(Handshake::Continued(link(history, offset))),
            (["CONTINUE", new], Some((_, offset))) => Ok(Handshake::Continued(link(new, offset))),
            (["FULLRESYNC", history, offset], _) => {
                let offset = offset.parse().map_err(|_| RedisError::Protocol)?;
                Ok(Handshake::Snapshot(link(history, offset)))
            }
            _ => Err(RedisError::Protocol),
        }
    }

    /// Receives the snapshot into a temporary file. Loading takes longer than a source would wait.
    pub(super) async fn download(&mut self) -> Result<File, FollowError> {
        let replies = self.connection.halves().1;
        replies.skip_newlines().await.map_err(RedisError::Io)?;
        let header = replies.line().await?;
        let mark = header.strip_prefix(b"$EOF:").filter(|mark| mark.len() == MARK_BYTES);
        let length =
            header.strip_prefix(b"$").and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        let mut left = length.or(mark.map(|_| usize::MAX)).ok_or(RedisError::Protocol)?;
        let mut file = tempfile::tempfile().map_err(FollowError::temporary_file)?;
        let mut tail = Vec::new();
        while left > 0 && mark.is_none_or(|mark| tail != mark) {
            let chunk = replies.chunk(left).await.map_err(RedisError::Io)?;
            file.write_all(&chunk).map_err(FollowError::temporary_file)?;
            left -= chunk.len();
            tail.extend_from_slice(&chunk[chunk.len().saturating_sub(MARK_BYTES)..]);
            tail.drain(..tail.len().saturating_sub(MARK_BYTES));
        }
        Ok(file)
    }

    /// Copies the stream to the spool, until the link fails.
    pub(super) async fn receive(&mut self, spool: &Spool, applied: &Cell<u64>) -> FollowError {
        let (requests, replies) = self.connection.halves();
        // The source's `WAIT` counts this replica, so only stored commands are acknowledged.
        let acknowledgement = || vec!["REPLCONF".into(), "ACK".into(), applied.get().to_string()];
        let Err(error) = tokio::select! {
            result = fill_spool(replies, spool, &mut self.offset) => result,
            result = send_regularly(requests, acknowledgement) => result.map_err(FollowError::from),
        };
        error
    }
}

async fn fill_spool(
    replies: &mut Replies,
    spool: &Spool,
    offset: &mut u64,
) -> Result<Infallible, FollowError> {
    loop {
        let chunk = replies.chunk(usize::MAX).await.map_err(RedisError::Io)?;
        spool.push(&chunk).await.map_err(FollowError::temporary_file)?;
        *offset += chunk.len() as u64;
    }
}

/// Keeps a connection alive on which the source sends without being asked.
pub(super) async fn send_regularly(
    requests: &mut (dyn AsyncWrite + Send + Unpin),
    command: impl Fn() -> Vec<String>,
) -> Result<Infallible, RedisError> {
    loop {
        let mut commands = Commands::default();
        commands.push(&command().iter().map(String::as_bytes).collect::<Vec<_>>());
        requests.write_all(commands.as_ref()).await?;
        requests.flush().await?;
        tokio::time::sleep(KEEPALIVE_INTERVAL).await;
    }
}

fn refusal(command: &'static str, message: String) -> Result<Handshake, RedisError> {
    let error = RedisError::refused(command, message.clone());
    if error.is_transient() { Err(error) } else { Ok(Handshake::Refused(message)) }
}

/// Asks the source how long its stream is now.
pub(super) async fn source_offset(
    source: &mut RedisSource,
    reached: &Position,
) -> Result<u64, RedisError> {
    let reply = source.connection.call(&[b"INFO", b"replication"], MAX_INFO_BYTES).await?;
    offset_in_info(reply, reached)
}

/// Reads the reply to `INFO replication`. After a failover, the server can have another history
/// than the stream, or be behind it. Its offsets and values then say nothing about the stream.
pub(super) fn offset_in_info(reply: Reply, reached: &Position) -> Result<u64, RedisError> {
    let Reply::String(text) = reply else { return Err(reply.unexpected("INFO")) };
    let text = String::from_utf8_lossy(&text);
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let offset = field("master_repl_offset:").and_then(|offset| offset.parse::<u64>().ok());
    let offset = offset.ok_or(RedisError::Protocol)?;
    if field("master_link_status:").is_some_and(|status| status != "up") {
        return Err(RedisError::StaleReplica);
    }
    if field("master_replid:") != Some(&*reached.history) || offset < reached.offset {
        return Err(std::io::Error::other("the server has restarted or failed over").into());
    }
    Ok(offset)
}
