//! Connects to the source, logs in, and finds out what kind of server it is.

use std::fmt;
use std::time::Duration;

use kvorum_tls::{ClientTls, Protocol};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::connection::{Commands, Connection, Header, Reply, silence};
use super::field_ttls::FieldTtls;
use super::nested::Nested;
use super::walk::{Found, Keys, walk};
use super::{RedisError, RedisUrl};
use crate::import::builder::Capacity;

const MAX_INFO_BYTES: usize = 1 << 20;
const MAX_FUNCTION_LIST_BYTES: usize = 4 << 20;
const MAX_HELLO_ELEMENTS: usize = 1 << 16;
const MAX_HELLO_WORD_BYTES: usize = 16;

/// A connection to the database that [`import_redis`](crate::import_redis) copies.
pub struct RedisSource {
    pub(super) connection: Connection,
    database: u32,
    info: RedisInfo,
    field_ttls: FieldTtls,
}

/// What a source reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisInfo {
    /// The number of keys in the database, unless it is empty.
    pub keys: Option<u64>,
    /// The other databases that have keys.
    pub other_databases: Vec<u32>,
    /// Whether the server is a node of a Redis Cluster, and has only a part of that cluster's keys.
    pub is_cluster_node: bool,
    /// The number of hashes in which a field has a TTL of its own.
    pub hashes_with_field_ttls: u64,
    /// Whether the server refuses `INFO`. Then only `is_cluster_node` is known, and a stale replica
    /// goes unnoticed.
    pub is_incomplete: bool,
    /// Whether the server is a replica.
    pub is_replica: bool,
    /// The number of its function libraries, which are not copied.
    pub function_libraries: u64,
    /// Their names, unless the server refuses to list them.
    pub function_library_names: Vec<String>,
    /// The first number of its version.
    pub(super) major_version: u32,
}

impl RedisSource {
    /// Connects, over TLS if `tls` is given. `patience` limits each wait for the server, also
    /// later.
    ///
    /// # Errors
    /// If the server cannot be reached, is not Redis, is a stale replica, or refuses the login or
    /// the database.
    pub async fn connect(
        url: &RedisUrl,
        tls: Option<&ClientTls>,
        patience: Duration,
    ) -> Result<RedisSource, RedisError> {
        let connection = dial(&url.host, url.port, tls, patience).await?;
        let mut source = RedisSource::open(connection, url).await?;
        // Reads must not make keys recent for the source's eviction. Before 7.2, Redis refuses.
        source.connection.call(&[b"CLIENT", b"NO-TOUCH", b"ON"], 0).await?;
        if source.info.function_libraries > 0 {
            source.info.function_library_names = list_functions(&mut source.connection).await?;
        }
        Ok(source)
    }

    /// What the server has reported about itself.
    #[must_use]
    pub fn info(&self) -> &RedisInfo {
        &self.info
    }

    /// The databases that had keys when the connection was opened.
    pub(super) fn used_databases(&self) -> impl Iterator<Item = u32> {
        let own = self.info.keys.map(|_| self.database);
        own.into_iter().chain(self.info.other_databases.iter().copied())
    }

    /// Has hashes copied even if fields have TTLs of their own.
    pub(super) fn drop_field_ttls(&mut self) {
        self.field_ttls = FieldTtls::Ignored;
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
        let info = match read_info(&mut connection, url.database()).await? {
            Some(info) => info,
            None => read_hello(&mut connection).await?,
        };
        let field_ttls = FieldTtls::of(&info);
        Ok(RedisSource { connection, database: url.database(), info, field_ttls })
    }

    /// Sends an outcome for each key. Fails if a replica has lost its primary meanwhile.
    pub(super) async fn read(
        &mut self,
        keys: Keys<'_>,
        capacity: Capacity,
        found: mpsc::Sender<Found>,
    ) -> Result<(), RedisError> {
        walk(&mut self.connection, keys, capacity, self.field_ttls, found).await?;
        read_info(&mut self.connection, self.database).await.map(drop)
    }
}

impl fmt::Debug for RedisSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisSource").field("info", &self.info).finish_non_exhaustive()
    }
}

/// Opens a connection, over TLS if `tls` is given.
pub(super) async fn dial(
    host: &str,
    port: u16,
    tls: Option<&ClientTls>,
    patience: Duration,
) -> Result<Connection, RedisError> {
    let stream = timeout(patience, TcpStream::connect((host, port))).await;
    let stream = stream.unwrap_or_else(|_| Err(silence(patience)));
    let stream = stream.map_err(RedisError::Connect)?;
    stream.set_nodelay(true)?;
    Ok(match tls {
        Some(tls) => {
            let stream = timeout(patience, tls.connect(host, Protocol::Other, stream));
            let stream = stream.await.map_err(|_| silence(patience))?;
            Connection::new(stream.map_err(RedisError::Tls)?, patience)
        }
        None => Connection::new(stream, patience),
    })
}

async fn list_functions(connection: &mut Connection) -> Result<Vec<String>, RedisError> {
    let reply = connection.call_nested(&[b"FUNCTION", b"LIST"], MAX_FUNCTION_LIST_BYTES).await?;
    let Ok(Nested::Array(libraries)) = reply else { return Ok(Vec::new()) };
    let names = libraries.iter().flat_map(|library| library.field("library_name")?.string());
    Ok(names.map(|name| name.escape_ascii().to_string()).collect())
}

pub(super) async fn log_in(
    connection: &mut Connection,
    credentials: &[&[u8]],
) -> Result<(), RedisError> {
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

/// `None` if the server refuses `INFO`.
async fn read_info(
    connection: &mut Connection,
    database: u32,
) -> Result<Option<RedisInfo>, RedisError> {
    match connection.call(&[b"INFO"], MAX_INFO_BYTES).await? {
        Reply::String(text) => parse_info(&String::from_utf8_lossy(&text), database).map(Some),
        _ => Ok(None),
    }
}

/// Finds the server's mode with `HELLO`, which needs no permission. Redis 5 replies with an error.
async fn read_hello(connection: &mut Connection) -> Result<RedisInfo, RedisError> {
    let mut commands = Commands::default();
    commands.push(&[b"HELLO", b"2"]);
    let (sending, replies) = connection.send(commands);
    sending.await?;
    let mut words = Vec::new();
    // The reply has nested arrays, which are read as one list.
    let mut elements: usize = 1;
    let mut read = 0;
    while read < elements {
        match replies.header().await? {
            Header::Array(count) if count <= MAX_HELLO_ELEMENTS - elements => elements += count,
            Header::Array(_) => return Err(RedisError::Protocol),
            Header::String(length) => words.push(replies.body(length, MAX_HELLO_WORD_BYTES).await?),
            Header::Complete(_) => {}
        }
        read += 1;
    }
    let has_mode = |mode: &str| words.windows(2).any(|pair| pair[0] == "mode" && pair[1] == mode);
    if has_mode("sentinel") {
        return Err(RedisError::Sentinel);
    }
    Ok(RedisInfo {
        is_cluster_node: has_mode("cluster"),
        is_incomplete: true,
        ..RedisInfo::default()
    })
}

fn parse_info(text: &str, database: u32) -> Result<RedisInfo, RedisError> {
    let mut info = RedisInfo::default();
    for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
        match (name, name.strip_prefix("db").and_then(|number| number.parse::<u32>().ok())) {
            ("redis_mode" | "server_mode", _) if value == "sentinel" => {
                return Err(RedisError::Sentinel);
            }
            ("master_link_status", _) if value != "up" => return Err(RedisError::StaleReplica),
            ("role", _) => info.is_replica = value != "master",
            ("number_of_libraries", _) => info.function_libraries = value.parse().unwrap_or(0),
            ("redis_version", _) => {
                let major = value.split('.').next().and_then(|major| major.parse().ok());
                info.major_version = major.unwrap_or(0);
            }
            ("cluster_enabled", _) => info.is_cluster_node = value == "1",
            (_, Some(number)) if number == database => {
                let count = |name: &str| {
                    value.split(',').find_map(|field| field.strip_prefix(name)?.parse::<u64>().ok())
                };
                info.keys = count("keys=");
                // Redis and Valkey name this count differently.
                info.hashes_with_field_ttls =
                    count("subexpiry=").or_else(|| count("keys_with_volatile_items=")).unwrap_or(0);
            }
            (_, Some(number)) => info.other_databases.push(number),
            _ => {}
        }
    }
    Ok(info)
}
