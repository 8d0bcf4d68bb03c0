//! A pipelining RESP2 client that keeps only as much of a reply as its caller allows. Client
//! libraries buffer whole replies, and a key can grow to any size after its size was checked.

use std::io;
use std::time::Duration;

use kvorum_client::Bytes;
use kvorum_redis::number::parse_integer;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

use super::RedisError;
use super::nested::{Nested, Room};

/// The longest status or error.
const MAX_LINE_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 64 * 1024;

pub(super) struct Connection {
    requests: Box<dyn AsyncWrite + Send + Unpin>,
    replies: Replies,
}

/// The receiving half of a connection.
pub(super) struct Replies {
    input: BufReader<Box<dyn AsyncRead + Send + Unpin>>,
    /// The longest silence.
    timeout: Duration,
}

/// Commands that are sent together.
#[derive(Default)]
pub(super) struct Commands(Vec<u8>);

/// A reply without nested arrays.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Status(String),
    Error(String),
    Integer(i64),
    Nil,
    String(Bytes),
    Strings(Vec<Bytes>),
    /// Strings that exceeded the budget, and were discarded.
    TooLarge,
}

/// The first line of a reply.
pub(super) enum Header {
    Complete(Reply),
    String(usize),
    Array(usize),
}

impl Commands {
    pub(super) fn push(&mut self, words: &[&[u8]]) {
        self.0.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
        for word in words {
            self.0.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            self.0.extend_from_slice(word);
            self.0.extend_from_slice(b"\r\n");
        }
    }
}

impl AsRef<[u8]> for Commands {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Connection {
    pub(super) fn new(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
        timeout: Duration,
    ) -> Connection {
        let (input, output) = tokio::io::split(stream);
        let input = BufReader::with_capacity(BUFFER_BYTES, Box::new(input) as _);
        Connection { requests: Box::new(output), replies: Replies { input, timeout } }
    }

    /// Returns a future that sends the commands, and their replies. Poll both together: a server
    /// may stop reading until its replies are read.
    pub(super) fn send(
        &mut self,
        commands: Commands,
    ) -> (impl Future<Output = Result<(), RedisError>>, &mut Replies) {
        let Connection { requests, replies } = self;
        let sending = async move {
            requests.write_all(&commands.0).await?;
            Ok(requests.flush().await?)
        };
        (sending, replies)
    }

    /// Both directions, for a server that sends without being asked.
    pub(super) fn halves(&mut self) -> (&mut (dyn AsyncWrite + Send + Unpin), &mut Replies) {
        (&mut *self.requests, &mut self.replies)
    }

    /// Runs one command, and keeps a reply of up to `budget` bytes.
    pub(super) async fn call(
        &mut self,
        words: &[&[u8]],
        budget: usize,
    ) -> Result<Reply, RedisError> {
        let mut commands = Commands::default();
        commands.push(words);
        let (sending, replies) = self.send(commands);
        Ok(tokio::try_join!(sending, replies.next(budget))?.1)
    }

    /// Runs one command whose reply has arrays in arrays. The inner error is the server's.
    pub(super) async fn call_nested(
        &mut self,
        words: &[&[u8]],
        budget: usize,
    ) -> Result<Result<Nested, String>, RedisError> {
        let mut commands = Commands::default();
        commands.push(words);
        let (sending, replies) = self.send(commands);
        let reading = async {
            let header = match replies.header().await? {
                Header::Complete(Reply::Error(error)) => return Ok(Err(error)),
                header => header,
            };
            let mut room = Room { bytes: Some(budget), longest_string: budget };
            let reply = Nested::read(replies, header, &mut room, 0).await?;
            if room.bytes.is_some() { Ok(Ok(reply)) } else { Err(RedisError::Protocol) }
        };
        Ok(tokio::try_join!(sending, reading)?.1)
    }

    /// Runs `count` commands that each return a status, an integer or an error.
    pub(super) async fn call_all(
        &mut self,
        commands: Commands,
        count: usize,
    ) -> Result<Vec<Reply>, RedisError> {
        let (sending, replies) = self.send(commands);
        let reading = async {
            let mut all = Vec::with_capacity(count);
            for _ in 0..count {
                all.push(replies.next(0).await?);
            }
            Ok(all)
        };
        Ok(tokio::try_join!(sending, reading)?.1)
    }
}

impl Replies {
    /// Reads a whole reply, and keeps it if its strings fit in `budget`. An element of an array
    /// costs one byte more than its length.
    pub(super) async fn next(&mut self, budget: usize) -> Result<Reply, RedisError> {
        match self.header().await? {
            Header::Complete(reply) => Ok(reply),
            Header::String(length) if length > budget => {
                self.body(length, 0).await.map(|_| Reply::TooLarge)
            }
            Header::String(length) => self.body(length, length).await.map(Reply::String),
            Header::Array(count) => {
                let (mut strings, mut left) = (Vec::new(), Some(budget));
                for _ in 0..count {
                    let (string, length) = self.string(left.unwrap_or(0)).await?;
                    left = left.and_then(|left| left.checked_sub(length)?.checked_sub(1));
                    strings.extend(left.map(|_| string));
                }
                Ok(left.map_or(Reply::TooLarge, |_| Reply::Strings(strings)))
            }
        }
    }

    /// Reads a string, and returns its first `keep` bytes and its length.
    pub(super) async fn string(&mut self, keep: usize) -> Result<(Bytes, usize), RedisError> {
        let Header::String(length) = self.header().await? else { return Err(RedisError::Protocol) };
        Ok((self.body(length, keep).await?, length))
    }

    pub(super) async fn header(&mut self) -> Result<Header, RedisError> {
        let marker = self.buffer().await?[0];
        if !b"+-:$*".contains(&marker) {
            return Err(RedisError::Protocol);
        }
        let line = self.line().await?;
        let text = || String::from_utf8_lossy(&line[1..]).into_owned();
        let number = || parse_integer(&line[1..]).map_err(|_| RedisError::Protocol);
        let length = || usize::try_from(number()?).map_err(|_| RedisError::Protocol);
        Ok(match marker {
            b'+' => Header::Complete(Reply::Status(text())),
            b'-' => Header::Complete(Reply::Error(text())),
            b':' => Header::Complete(Reply::Integer(number()?)),
            _ if number()? == -1 => Header::Complete(Reply::Nil),
            b'$' => Header::String(length()?),
            _ => Header::Array(length()?),
        })
    }

    /// Reads the string that a header has announced, and returns its first `keep` bytes.
    pub(super) async fn body(&mut self, length: usize, keep: usize) -> Result<Bytes, RedisError> {
        let keep = keep.min(length);
        let (mut kept, mut left) = (Vec::with_capacity(keep), length);
        while left > 0 {
            let buffer = self.buffer().await?;
            let part = buffer.len().min(left);
            kept.extend_from_slice(&buffer[..part.min(keep - kept.len())]);
            self.input.consume(part);
            left -= part;
        }
        if self.line().await?.is_empty() { Ok(kept.into()) } else { Err(RedisError::Protocol) }
    }

    /// Skips the empty lines with which a primary keeps its link to a replica alive.
    pub(super) async fn skip_newlines(&mut self) -> io::Result<()> {
        while self.buffer().await?[0] == b'\n' {
            self.input.consume(1);
        }
        Ok(())
    }

    /// Takes at least one byte, and at most `limit`.
    pub(super) async fn chunk(&mut self, limit: usize) -> io::Result<Vec<u8>> {
        let buffer = self.buffer().await?;
        let chunk = buffer[..buffer.len().min(limit)].to_vec();
        self.input.consume(chunk.len());
        Ok(chunk)
    }

    /// Reads a line, and returns it without its end.
    pub(super) async fn line(&mut self) -> Result<Vec<u8>, RedisError> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && line.len() <= MAX_LINE_BYTES {
            let buffer = self.buffer().await?;
            let end = buffer.iter().position(|byte| *byte == b'\n');
            let part = end.map_or(buffer.len(), |end| end + 1);
            line.extend_from_slice(&buffer[..part]);
            self.input.consume(part);
        }
        if !line.ends_with(b"\r\n") || line.len() > MAX_LINE_BYTES {
            return Err(RedisError::Protocol);
        }
        line.truncate(line.len() - 2);
        Ok(line)
    }

    /// Waits for at least one byte.
    async fn buffer(&mut self) -> io::Result<&[u8]> {
        if self.input.buffer().is_empty() {
            let filled = tokio::time::timeout(self.timeout, self.input.fill_buf()).await;
            if filled.map_err(|_| silence(self.timeout))??.is_empty() {
                let why = "the server closed the connection";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
        }
        Ok(self.input.buffer())
    }
}

impl Reply {
    /// The error for a reply that `command` should not have had.
    pub(super) fn unexpected(self, command: &'static str) -> RedisError {
        match self {
            Reply::Error(message) => RedisError::refused(command, message),
            _ => RedisError::Protocol,
        }
    }
}

pub(super) fn silence(timeout: Duration) -> io::Error {
    let why = format!("the server did not respond within {:.1} s", timeout.as_secs_f64());
    io::Error::new(io::ErrorKind::TimedOut, why)
}
