//! A client for one Redis server. Concurrent requests are pipelined on one connection, which is
//! re-established if it breaks.

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Credentials, Error};
use redis::aio::{ConnectionManager, ConnectionManagerConfig};
use redis::{Cmd, ConnectionAddr, FromRedisValue, RedisError};

use super::store::no_response;

#[derive(Clone)]
pub(crate) struct Redis {
    endpoint: String,
    connection: ConnectionManager,
}

impl Redis {
    pub(crate) async fn connect(endpoint: &str, timeout: Duration) -> Result<Redis, RedisError> {
        let client = client_of(endpoint)?;
        let config = ConnectionManagerConfig::new()
            .set_number_of_retries(1)
            .set_connection_timeout(Some(timeout))
            .set_response_timeout(Some(timeout));
        let connection = ConnectionManager::new_with_config(client, config).await?;
        Ok(Redis { endpoint: endpoint.to_owned(), connection })
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        let value: Option<Vec<u8>> = self.call(redis::cmd("GET").arg(&key[..]), false).await?;
        Ok(value.map(Bytes::from))
    }

    pub(super) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let mut set = redis::cmd("SET");
        set.arg(&key[..]).arg(&value[..]);
        if let Some(ttl) = ttl {
            set.arg("PX").arg(ttl.as_millis() as u64);
        }
        self.call(&set, true).await
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<(), Error> {
        let _: u64 = self.call(redis::cmd("DEL").arg(&key[..]), true).await?;
        Ok(())
    }

    pub(super) async fn increment(&self, key: Bytes) -> Result<(), Error> {
        let _: i64 = self.call(redis::cmd("INCR").arg(&key[..]), true).await?;
        Ok(())
    }

    /// False also if the server does not tell, as managed services do not.
    pub(super) async fn has_memory_limit(&self) -> bool {
        let reply = self.call(redis::cmd("CONFIG").arg("GET").arg("maxmemory"), false).await;
        reply.is_ok_and(|(_, bytes): (String, u64)| bytes > 0)
    }

    /// The first keys that a scan finds; none only if the database is empty.
    pub(super) async fn first_keys(&self) -> Result<Vec<Vec<u8>>, Error> {
        let mut cursor = "0".to_owned();
        loop {
            let mut scan = redis::cmd("SCAN");
            scan.arg(&cursor).arg("COUNT").arg(1000);
            let (next, keys): (String, Vec<Vec<u8>>) = self.call(&scan, false).await?;
            if next == "0" || !keys.is_empty() {
                return Ok(keys);
            }
            cursor = next;
        }
    }

    async fn call<T: FromRedisValue>(&self, command: &Cmd, is_write: bool) -> Result<T, Error> {
        let response = command.query_async(&mut self.connection.clone()).await;
        response.map_err(|error: RedisError| {
            let message = error.to_string();
            // An error response from the server, such as out of memory, means that the command had
            // no effect.
            if error.code().is_some() {
                Error::Rejected { endpoint: self.endpoint.clone(), message }
            } else {
                no_response(&self.endpoint, is_write, message)
            }
        })
    }
}

/// Fails if `endpoint` is `USER:PASSWORD@HOST:PORT`, and the network could read that password. On
/// Kvorum's Redis port, it is a token.
pub(super) fn check_password(endpoint: &str, credentials: &Credentials) -> Result<(), String> {
    // Connecting reports a malformed endpoint.
    let Ok(client) = client_of(endpoint) else { return Ok(()) };
    let info = client.get_connection_info();
    if let ConnectionAddr::Tcp(host, _) = info.addr()
        && info.redis_settings().password().is_some()
        && !credentials.may_send_secret_to(host)
    {
        return Err(format!(
            "the password is not sent to {host}, because --target redis has no TLS; add \
             --token-without-tls to let the network read it"
        ));
    }
    Ok(())
}

/// Parses the endpoint, and does not connect yet.
fn client_of(endpoint: &str) -> Result<redis::Client, RedisError> {
    redis::Client::open(format!("redis://{endpoint}"))
}

impl std::fmt::Debug for Redis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Redis({})", self.endpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_goes_only_to_loopback_unless_that_is_allowed() {
        let credentials = Credentials::new();
        for endpoint in ["db1.example:7403", "ada:kvt_1@127.0.0.1:7403", ":kvt_1@[::1]:7403"] {
            assert_eq!(check_password(endpoint, &credentials), Ok(()), "{endpoint}");
        }
        let remote = ":kvt_1@db1.example:7403";
        let refusal = check_password(remote, &credentials).unwrap_err();
        assert!(refusal.contains("--token-without-tls") && !refusal.contains("kvt_1"), "{refusal}");
        assert_eq!(check_password(remote, &credentials.token_without_tls(true)), Ok(()));
    }
}
