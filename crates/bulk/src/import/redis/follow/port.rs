//! A connection to a Redis port of the cluster, which moves to another node after a failure.

use std::net::SocketAddr;
use std::time::Duration;

use kvorum_client::{AuthToken, Error};

use super::{FollowError, Run};
use crate::import::redis::connection::{Connection, Reply};
use crate::import::redis::nested::Nested;
use crate::import::redis::source::{dial, log_in};
use crate::{RedisError, Retries};

/// A node answers within about five seconds, even while its database has no leader.
const MIN_PATIENCE: Duration = Duration::from_secs(15);
const MAX_REPLY_BYTES: usize = 8 << 20;

pub(super) struct Port {
    database: String,
    address: String,
    connection: Option<Connection>,
}

/// Fails unless a Redis port can be used now.
pub(super) async fn check(run: &Run<'_>) -> Result<(), FollowError> {
    Port::new("0").connect(run).await.map(drop)
}

impl Port {
    pub(super) fn new(database: &str) -> Port {
        Port { database: database.to_owned(), address: String::new(), connection: None }
    }

    /// Runs a command that is safe to repeat, until a node answers it. The inner error is that of
    /// a command that is refused as such, or whose outcome is unknown.
    pub(super) async fn call(
        &mut self,
        run: &Run<'_>,
        words: &[&[u8]],
    ) -> Result<Result<Nested, String>, FollowError> {
        loop {
            match self.attempt(run, words).await {
                Ok(reply) => return Ok(reply),
                Err(error) => run.pause_after(error).await?,
            }
        }
    }

    pub(super) fn failure(&self, source: RedisError) -> FollowError {
        FollowError::Port { address: self.address.clone(), source }
    }

    async fn attempt(
        &mut self,
        run: &Run<'_>,
        words: &[&[u8]],
    ) -> Result<Result<Nested, String>, FollowError> {
        // The connection is kept only after a complete reply. After `TRYAGAIN`, its node may be the
        // one that is stopping or cut off.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect(run).await?,
        };
        match connection.call_nested(words, MAX_REPLY_BYTES).await {
            Ok(Err(error)) if !error.starts_with("ERR ") => {
                Err(self.failure(RedisError::refused("a write", error)))
            }
            Ok(reply) => {
                self.connection = Some(connection);
                Ok(reply)
            }
            Err(error) => Err(self.failure(error)),
        }
    }

    async fn connect(&mut self, run: &Run<'_>) -> Result<Connection, FollowError> {
        self.address = match &run.options.redis_endpoint {
            Some(address) => address.clone(),
            None => ask_for_address(run).await?,
        };
        let (host, port) = split_address(&self.address).ok_or_else(|| {
            Error::Config(format!("the Redis endpoint `{}` is not HOST:PORT", self.address))
        })?;
        let credentials = &run.options.credentials;
        credentials.check_host(host)?;
        let connecting = async {
            let patience = run.client.timeout().max(MIN_PATIENCE);
            let mut connection = dial(host, port, credentials.client_tls(), patience).await?;
            let token = credentials.auth_token().map(AuthToken::expose).map(str::as_bytes);
            match log_in(&mut connection, token.as_slice()).await {
                // A cluster without users ignores a token on its other ports too.
                Ok(()) | Err(RedisError::PasswordUnexpected) => {}
                Err(error) => return Err(error),
            }
            match connection.call(&[b"SELECT", self.database.as_bytes()], 0).await? {
                Reply::Status(_) => Ok(connection),
                other => Err(other.unexpected("SELECT")),
            }
        };
        connecting.await.map_err(|error| self.failure(error))
    }
}

/// The address of the Redis port of whichever node responds.
async fn ask_for_address(run: &Run<'_>) -> Result<String, FollowError> {
    let report = Retries::within(run.client.timeout()).run(|| run.client.admin().status()).await?;
    let bound = report.redis.ok_or(FollowError::NoRedisPort)?.address;
    let wildcard = bound.parse().ok().filter(|bound: &SocketAddr| bound.ip().is_unspecified());
    let status = &report.status;
    let member = status.members.iter().find(|member| member.name == status.answered_by);
    let advertised = member.and_then(|member| member.client.rsplit_once(':'));
    Ok(match wildcard.zip(advertised) {
        Some((bound, (host, _))) => format!("{host}:{}", bound.port()),
        None => bound,
    })
}

fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_start_matches('[').trim_end_matches(']'), port.parse().ok()?))
}
