//! The connection to one Redis server: TLS, the login, and reconnection. The `redis` crate
//! pipelines concurrent requests on it.

use std::time::Duration;

use kvorum_client::{Credentials, Error};
use kvorum_tls_client::Protocol;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue, RedisConnectionInfo, RedisError, ServerError, Value,
};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::target::endpoint::Endpoint;
use crate::target::store::{no_response, timed_out};

#[derive(Debug)]
pub(super) struct Server {
    pub(super) endpoint: Endpoint,
    /// The number after a slash in the endpoint, as in a Redis URL.
    database: Option<String>,
    credentials: Credentials,
    timeout: Duration,
    connection: Mutex<Option<Connection>>,
}

/// A command, and what is needed to judge its failure.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) command: &'a Cmd,
    pub(super) is_write: bool,
    /// How long the server may wait on purpose. The timeout comes on top of that.
    pub(super) blocks_for: Duration,
}

/// Whether `ASKING` precedes a command, as it must after the redirection `ASK`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Asking {
    No,
    Yes,
}

#[derive(Debug)]
struct Connection {
    requests: MultiplexedConnection,
    /// Moves the bytes, and ends when the connection breaks.
    driver: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The driver would otherwise wait for the reply to a blocking command.
        self.driver.abort();
    }
}

impl Server {
    /// Does not connect yet.
    pub(super) fn new(mut endpoint: Endpoint, credentials: Credentials, timeout: Duration) -> Self {
        let mut database = None;
        if let Some((address, number)) = endpoint.address.split_once('/') {
            database = Some(number.to_owned());
            endpoint.address = address.to_owned();
        }
        Server { endpoint, database, credentials, timeout, connection: Mutex::new(None) }
    }

    pub(super) async fn connect(&self) -> Result<(), Error> {
        match timeout(self.timeout, self.requests()).await {
            Ok(requests) => requests.map(drop),
            Err(elapsed) => Err(self.endpoint.no_connection(&elapsed)),
        }
    }

    /// Returns the server's reply, which may be an error.
    pub(super) async fn send(&self, call: Call<'_>, asking: Asking) -> Result<Value, Error> {
        let address = &self.endpoint.address;
        let exchange = async {
            let mut requests = self.requests().await?;
            let reply = match asking {
                Asking::No => requests.send_packed_command(call.command).await,
                Asking::Yes => Box::pin(send_asking(&mut requests, call.command)).await,
            };
            reply.map_err(|error| no_response(address, call.is_write, error.to_string()))
        };
        let result = timeout(self.timeout + call.blocks_for, exchange).await;
        result.unwrap_or_else(|_| Err(timed_out(address, call.is_write)))
    }

    pub(super) fn decode<T: FromRedisValue>(
        &self,
        reply: Value,
        call: Call<'_>,
    ) -> Result<T, Error> {
        let address = &self.endpoint.address;
        match reply {
            Value::ServerError(error) => Err(error_of(address, &error, call.is_write)),
            reply => T::from_redis_value(reply).map_err(|error| Error::Protocol {
                endpoint: address.clone(),
                message: error.to_string(),
            }),
        }
    }

    /// A handle of the current connection, or of a new one if that has broken.
    async fn requests(&self) -> Result<MultiplexedConnection, Error> {
        let mut current = self.connection.lock().await;
        if let Some(connection) = &*current
            && !connection.driver.is_finished()
        {
            return Ok(connection.requests.clone());
        }
        Ok(current.insert(Box::pin(self.open()).await?).requests.clone())
    }

    async fn open(&self) -> Result<Connection, Error> {
        let stream = self.endpoint.dial(&self.credentials, Protocol::Other).await?;
        let settings = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let opened = MultiplexedConnection::new_with_config(&settings, stream, config).await;
        let (requests, driver) = opened.map_err(|error| self.endpoint.no_connection(&error))?;
        let mut connection = Connection { requests, driver: tokio::spawn(driver) };
        if let Some(login) = self.login(&mut connection).await? {
            self.set_up(&mut connection, &login).await?;
        }
        if let Some(database) = &self.database {
            self.set_up(&mut connection, redis::cmd("SELECT").arg(database)).await?;
        }
        Ok(connection)
    }

    /// The command that logs in, if any.
    async fn login(&self, connection: &mut Connection) -> Result<Option<Cmd>, Error> {
        let mut user = self.endpoint.user.as_deref();
        if self.endpoint.password.is_none() {
            if self.credentials.auth_token().is_none() {
                return Ok(None);
            }
            // The token may come from the environment, and be meant for another server. So it goes
            // only to a Kvorum node, or to a server that refuses anonymous clients.
            let info =
                connection.requests.send_packed_command(redis::cmd("INFO").arg("server")).await;
            match info.map_err(|error| self.endpoint.no_connection(&error))? {
                Value::ServerError(error) if matches!(error.code(), "NOAUTH" | "NOPERM") => {}
                Value::BulkString(text) if is_kvorum(&text) => {
                    // With a user's name, even a cluster without users accepts the command.
                    user = user.or(Some("default"));
                }
                _ => return Ok(None),
            }
        }
        let mut login = redis::cmd("AUTH");
        login.arg(user).arg(self.endpoint.secret(&self.credentials)?);
        Ok(Some(login))
    }

    async fn set_up(&self, connection: &mut Connection, command: &Cmd) -> Result<(), Error> {
        match connection.requests.send_packed_command(command).await {
            Ok(Value::ServerError(error)) => Err(self.endpoint.login_failed(&text_of(&error))),
            Ok(_) => Ok(()),
            Err(error) => Err(self.endpoint.no_connection(&error)),
        }
    }
}

/// Sends `ASKING` and the command together, so that no other client's command gets between them.
async fn send_asking(
    requests: &mut MultiplexedConnection,
    command: &Cmd,
) -> Result<Value, RedisError> {
    let mut pipeline = redis::pipe();
    pipeline.cmd("ASKING").add_command(command.clone());
    let mut replies = requests.send_packed_commands(&pipeline, 0, 2).await?;
    Ok(replies.pop().unwrap_or(Value::Nil))
}

fn is_kvorum(info: &[u8]) -> bool {
    String::from_utf8_lossy(info).lines().any(|line| line.starts_with("kvorum_version:"))
}

fn text_of(error: &ServerError) -> String {
    format!("{} {}", error.code(), error.details().unwrap_or_default())
}

/// An error reply means that the command had no effect, except for Kvorum's `ERR indeterminate`.
fn error_of(address: &str, error: &ServerError, is_write: bool) -> Error {
    let (endpoint, message) = (address.to_owned(), text_of(error));
    match error.code() {
        "NOAUTH" | "NOPERM" | "WRONGPASS" => Error::Invalid { endpoint, message },
        "MOVED" => {
            let message = format!("{message}; for a Redis Cluster, use --target redis-cluster");
            Error::Invalid { endpoint, message }
        }
        _ if message.starts_with("ERR indeterminate") => no_response(address, is_write, message),
        _ => Error::Rejected { endpoint, message },
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Outcome;

    use super::*;

    #[test]
    fn only_an_indeterminate_reply_leaves_a_write_in_doubt() {
        for (reply, outcome) in [
            ("-OOM command not allowed\r\n", Outcome::NotApplied),
            ("-TRYAGAIN no quorum\r\n", Outcome::NotApplied),
            ("-ERR not applied: no quorum\r\n", Outcome::NotApplied),
            ("-ERR indeterminate: timed out\r\n", Outcome::Unknown),
        ] {
            let Ok(Value::ServerError(error)) = redis::parse_redis_value(reply.as_bytes()) else {
                panic!("{reply}");
            };
            assert_eq!(error_of("n1:7403", &error, true).outcome(), outcome, "{reply}");
        }
    }
}
