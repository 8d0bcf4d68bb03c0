//! A client of memcached's text protocol. It has one connection, which carries one request at a
//! time, and is re-established if it breaks.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use kvorum_client::{Credentials, Error};
use kvorum_tls_client::Protocol;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::Target;
use super::endpoint::{Endpoint, Stream};
use super::store::{no_response, timed_out};

const MAX_LINE_BYTES: u64 = 8 * 1024;
const MAX_VALUE_BYTES: usize = 128 << 20;
const MAX_STATISTICS: usize = 10_000;
/// memcached reads a larger expiry time as a Unix time.
const MAX_RELATIVE_EXPIRY_S: u64 = 30 * 24 * 3600;
/// How Kvorum's port starts the reply to a write whose outcome is unknown.
const INDETERMINATE: &str = "SERVER_ERROR the command may or may not have run";

#[derive(Clone)]
pub(crate) struct Memcached(Arc<Shared>);

struct Shared {
    endpoint: Endpoint,
    credentials: Credentials,
    timeout: Duration,
    /// The first command of each connection, if it has to log in.
    login: Option<Vec<u8>>,
    /// A request takes the connection, and puts it back after a whole reply. So one that is
    /// cancelled closes the connection, and leaves no reply for the next.
    connection: Mutex<Option<Connection>>,
}

struct Connection(BufReader<Box<dyn Stream>>);

enum Reply {
    /// The value of a `get` that has found its key.
    Value(Bytes),
    /// Any other reply, without its line ending.
    Line(String),
}

impl Memcached {
    pub(super) async fn connect(target: &Target, endpoint: &Endpoint) -> Result<Memcached, Error> {
        let connecting = async {
            let mut shared = Shared {
                endpoint: endpoint.clone(),
                credentials: target.credentials.clone(),
                timeout: target.timeout,
                login: login(endpoint, &target.credentials).await?,
                connection: Mutex::new(None),
            };
            shared.connection = Mutex::new(Some(shared.open().await?));
            Ok(Memcached(Arc::new(shared)))
        };
        let connected = timeout(target.timeout, connecting).await;
        connected.unwrap_or_else(|elapsed| Err(endpoint.no_connection(&elapsed)))
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        match self.call(&[b"get ", &key[..], b"\r\n"].concat(), false).await? {
            Reply::Value(value) => Ok(Some(value)),
            Reply::Line(line) if line == "END" => Ok(None),
            Reply::Line(line) => Err(error_of(&self.0.endpoint.address, line, false)),
        }
    }

    pub(super) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let command = storage_command("set", &key, ttl.map_or(0, expiry), &value);
        self.write(&command, |line| line == "STORED").await.map(drop)
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<(), Error> {
        let command = [b"delete ", &key[..], b"\r\n"].concat();
        self.write(&command, |line| matches!(line, "DELETED" | "NOT_FOUND")).await.map(drop)
    }

    /// `incr` does not create a counter, so the first increment is an `add`.
    pub(super) async fn increment(&self, key: Bytes) -> Result<(), Error> {
        let increment = [b"incr ", &key[..], b" 1\r\n"].concat();
        let is_sum = |line: &str| line.trim_end().parse::<u64>().is_ok();
        if self.write(&increment, |line| is_sum(line) || line == "NOT_FOUND").await? != "NOT_FOUND"
        {
            return Ok(());
        }
        let add = storage_command("add", &key, 0, b"1");
        if self.write(&add, |line| matches!(line, "STORED" | "NOT_STORED")).await? == "STORED" {
            return Ok(());
        }
        // Another client has created the counter meanwhile.
        self.write(&increment, is_sum).await.map(drop)
    }

    async fn write(&self, command: &[u8], is_ok: impl Fn(&str) -> bool) -> Result<String, Error> {
        let address = &self.0.endpoint.address;
        match self.call(command, true).await? {
            Reply::Line(line) if is_ok(&line) => Ok(line),
            Reply::Line(line) => Err(error_of(address, line, true)),
            Reply::Value(_) => Err(no_response(address, true, "the reply was a value".into())),
        }
    }

    async fn call(&self, command: &[u8], is_write: bool) -> Result<Reply, Error> {
        let address = &self.0.endpoint.address;
        let exchange = async {
            let mut slot = self.0.connection.lock().await;
            let mut connection = match slot.take() {
                Some(connection) => connection,
                None => Box::pin(self.0.open()).await?,
            };
            let reply = connection.exchange(command).await;
            let reply = reply.map_err(|error| no_response(address, is_write, error.to_string()))?;
            *slot = Some(connection);
            Ok(reply)
        };
        let result = timeout(self.0.timeout, exchange).await;
        result.unwrap_or_else(|_| Err(timed_out(address, is_write)))
    }
}

impl std::fmt::Debug for Memcached {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Memcached({:?})", self.0.endpoint)
    }
}

impl Shared {
    async fn open(&self) -> Result<Connection, Error> {
        let mut connection = Connection::open(&self.endpoint, &self.credentials).await?;
        let Some(login) = &self.login else { return Ok(connection) };
        match connection.exchange(login).await {
            Ok(Reply::Line(line)) if line == "STORED" => Ok(connection),
            Ok(Reply::Line(line)) => Err(self.endpoint.login_failed(&line)),
            Ok(Reply::Value(_)) => Err(self.endpoint.login_failed(&"the reply was a value")),
            Err(error) => Err(self.endpoint.no_connection(&error)),
        }
    }
}

impl Connection {
    async fn open(endpoint: &Endpoint, credentials: &Credentials) -> Result<Connection, Error> {
        Ok(Connection(BufReader::new(endpoint.dial(credentials, Protocol::Other).await?)))
    }

    async fn exchange(&mut self, command: &[u8]) -> io::Result<Reply> {
        let line = self.first_line(command).await?;
        let Some(header) = line.strip_prefix("VALUE ") else { return Ok(Reply::Line(line)) };
        // The header has the key, the flags and the length.
        let length = header.split(' ').nth(2).and_then(|length| length.parse().ok());
        let length = length.filter(|length| *length <= MAX_VALUE_BYTES);
        let mut value = vec![0; length.ok_or_else(malformed)?];
        self.0.read_exact(&mut value).await?;
        if !self.line().await?.is_empty() || self.line().await? != "END" {
            return Err(malformed());
        }
        Ok(Reply::Value(value.into()))
    }

    /// Whether the server refuses an anonymous `stats`, or is a Kvorum node and the client
    /// `has_token`. A Kvorum node would store any other password.
    async fn takes_logins(&mut self, has_token: bool) -> io::Result<bool> {
        let mut line = self.first_line(b"stats\r\n").await?;
        for _ in 0..MAX_STATISTICS {
            if line.starts_with("STAT kvorum_version ") {
                return Ok(has_token);
            }
            if !line.starts_with("STAT ") {
                return Ok(line.starts_with("CLIENT_ERROR") || line.starts_with("SERVER_ERROR"));
            }
            line = self.line().await?;
        }
        Err(malformed())
    }

    async fn first_line(&mut self, command: &[u8]) -> io::Result<String> {
        self.0.write_all(command).await?;
        self.0.flush().await?;
        self.line().await
    }

    async fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if (&mut self.0).take(MAX_LINE_BYTES).read_line(&mut line).await? == 0 {
            return Err(io::Error::other("the server closed the connection"));
        }
        line.truncate(line.strip_suffix("\r\n").ok_or_else(malformed)?.len());
        Ok(line)
    }
}

/// The command that logs in, if there is a secret and the server takes it.
///
/// A login is a `set` whose value is the user and the secret. A memcached without logins would
/// store that for anyone to read, so a connection of its own first asks what the server is.
async fn login(endpoint: &Endpoint, credentials: &Credentials) -> Result<Option<Vec<u8>>, Error> {
    let has_token = match &endpoint.password {
        Some(password) => password.starts_with("kvt_"),
        None if credentials.auth_token().is_some() => true,
        None => return Ok(None),
    };
    let mut probe = Connection::open(endpoint, credentials).await?;
    if !probe.takes_logins(has_token).await.map_err(|error| endpoint.no_connection(&error))? {
        return Ok(None);
    }
    let user = endpoint.user.as_deref().unwrap_or("default");
    let command =
        |secret| storage_command("set", b"login", 0, format!("{user} {secret}").as_bytes());
    Ok(endpoint.secret(credentials)?.map(command))
}

fn storage_command(verb: &str, key: &[u8], expiry: u64, value: &[u8]) -> Vec<u8> {
    let numbers = format!(" 0 {expiry} {}\r\n", value.len());
    [verb.as_bytes(), b" ", key, numbers.as_bytes(), value, b"\r\n"].concat()
}

/// The expiry time for a TTL, which is rounded up to whole seconds.
fn expiry(ttl: Duration) -> u64 {
    let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
    if seconds <= MAX_RELATIVE_EXPIRY_S {
        return seconds;
    }
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().saturating_add(seconds)
}

fn error_of(address: &str, line: String, is_write: bool) -> Error {
    let endpoint = address.to_owned();
    if line.starts_with("CLIENT_ERROR") || line.starts_with("ERROR") {
        Error::Invalid { endpoint, message: line }
    } else if line.starts_with("SERVER_ERROR") && !line.starts_with(INDETERMINATE) {
        Error::Rejected { endpoint, message: line }
    } else {
        no_response(address, is_write, line)
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the reply is not in memcached's text protocol")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A connection to a server that sends `replies`, and then closes its side.
    async fn connection(replies: &str) -> (Connection, tokio::io::DuplexStream) {
        let (client, mut server) = tokio::io::duplex(4096);
        server.write_all(replies.as_bytes()).await.unwrap();
        server.shutdown().await.unwrap();
        (Connection(BufReader::new(Box::new(client))), server)
    }

    #[tokio::test]
    async fn a_server_that_would_store_a_login_is_not_sent_one() {
        let kvorum = "STAT pid 7\r\nSTAT kvorum_version 1\r\nEND\r\n";
        for (replies, has_token, takes_logins) in [
            ("STAT pid 7\r\nSTAT version 1.6.18\r\nEND\r\n", true, false),
            ("ERROR\r\n", true, false),
            ("CLIENT_ERROR unauthenticated\r\n", false, true),
            (kvorum, true, true),
            (kvorum, false, false),
        ] {
            let (mut connection, _server) = connection(replies).await;
            assert_eq!(
                connection.takes_logins(has_token).await.unwrap(),
                takes_logins,
                "{replies}"
            );
        }
    }

    #[tokio::test]
    async fn a_value_is_read_by_its_length_and_a_malformed_one_is_refused() {
        let (mut whole, _server) = connection("VALUE k 0 5\r\nEND\r\n\r\nEND\r\n").await;
        let reply = whole.exchange(b"get k\r\n").await.unwrap();
        assert!(matches!(reply, Reply::Value(value) if value == "END\r\n"));
        for replies in ["", "END", "VALUE k 0 9999999999\r\n", "VALUE k 0 1\r\nab\r\nEND\r\n"] {
            let (mut broken, _server) = connection(replies).await;
            assert!(broken.exchange(b"get k\r\n").await.is_err(), "{replies}");
        }
    }
}
