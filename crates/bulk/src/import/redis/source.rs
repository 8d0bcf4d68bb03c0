//! Connects to the source, logs in, and finds out what kind of server it is.

use std::fmt;
use std::time::Duration;

use kvorum_tls::{ClientTls, Protocol};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::{Connection, Reply, silence};
use super::{RedisError, RedisUrl};

const MAX_INFO_BYTES: usize = 1 << 20;

/// A connection to the database that [`import_redis`](crate::import_redis) copies.
pub struct RedisSource {
    pub(super) connection: Connection,
    info: RedisInfo,
}

/// What a source reports about itself. All is absent if its user may not run `INFO`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisInfo {
    /// The number of keys in the database, unless it is empty.
    pub keys: Option<u64>,
    /// The other databases that have keys.
    pub other_databases: Vec<u32>,
    /// Whether the server is a node of a Redis Cluster, and has only a part of that cluster's keys.
    pub is_cluster_node: bool,
}

impl RedisSource {
    /// Connects, over TLS if `tls` is given. `patience` limits each wait for the server, also
    /// later.
    ///
    /// # Errors
    /// If the server cannot be reached, is not Redis, or refuses the login or the database.
    pub async fn connect(
        url: &RedisUrl,
        tls: Option<&ClientTls>,
        patience: Duration,
    ) -> Result<RedisSource, RedisError> {
        let stream = timeout(patience, TcpStream::connect((&*url.host, url.port))).await;
        let stream = stream.unwrap_or_else(|_| Err(silence(patience)));
        let stream = stream.map_err(RedisError::Connect)?;
        stream.set_nodelay(true)?;
        let connection = match tls {
            Some(tls) => {
                let stream = timeout(patience, tls.connect(&url.host, Protocol::Other, stream));
                let stream = stream.await.map_err(|_| silence(patience))?;
                Connection::new(stream.map_err(RedisError::Tls)?, patience)
            }
            None => Connection::new(stream, patience),
        };
        RedisSource::open(connection, url).await
    }

    /// What the server has reported about itself.
    #[must_use]
    pub fn info(&self) -> &RedisInfo {
        &self.info
    }

    pub(super) async fn open(
        mut connection: Connection,
        url: &RedisUrl,
    ) -> Result<RedisSource, RedisError> {
        log_in(&mut connection, &url.credentials()).await?;
        if url.database() != 0 {
            match connection.call(&[b"SELECT", url.database().to_string().as_bytes()], 0).await? {
                Reply::Status(_) => {}
                other => return Err(other.unexpected("SELECT")),
            }
        }
        let info = match connection.call(&[b"INFO"], MAX_INFO_BYTES).await? {
            Reply::String(text) => parse_info(&String::from_utf8_lossy(&text), url.database())?,
            _ => RedisInfo::default(),
        };
        Ok(RedisSource { connection, info })
    }
}

impl fmt::Debug for RedisSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisSource").field("info", &self.info).finish_non_exhaustive()
    }
}

async fn log_in(connection: &mut Connection, credentials: &[&[u8]]) -> Result<(), RedisError> {
    // The password goes only to a server that has responded as Redis does.
    let needs_password = match connection.call(&[b"PING"], 0).await? {
        Reply::Status(_) => false,
        Reply::Error(error) if error.starts_with("NOPERM") => false,
        Reply::Error(error) if error.starts_with("NOAUTH") => true,
        other => return Err(other.unexpected("PING")),
    };
    if credentials.is_empty() {
        return if needs_password { Err(RedisError::PasswordNeeded) } else { Ok(()) };
    }
    // An error's text is not passed on, because it can quote the arguments.
    match connection.call(&[&[&b"AUTH"[..]], credentials].concat(), 0).await? {
        Reply::Status(_) => Ok(()),
        Reply::Error(error) if needs_password || error.starts_with("WRONGPASS") => {
            Err(RedisError::WrongPassword)
        }
        Reply::Error(_) => Err(RedisError::PasswordUnexpected),
        _ => Err(RedisError::Protocol),
    }
}

fn parse_info(text: &str, database: u32) -> Result<RedisInfo, RedisError> {
    let mut info = RedisInfo::default();
    for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
        match (name, name.strip_prefix("db").and_then(|number| number.parse::<u32>().ok())) {
            ("redis_mode" | "server_mode", _) if value == "sentinel" => {
                return Err(RedisError::Sentinel);
            }
            ("cluster_enabled", _) => info.is_cluster_node = value == "1",
            (_, Some(number)) if number == database => {
                let keys = value.split(',').find_map(|field| field.strip_prefix("keys="));
                info.keys = keys.and_then(|keys| keys.parse().ok());
            }
            (_, Some(number)) => info.other_databases.push(number),
            _ => {}
        }
    }
    Ok(info)
}
