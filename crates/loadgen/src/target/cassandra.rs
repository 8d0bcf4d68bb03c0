//! Cassandra and ScyllaDB, through the `scylla` driver: prepared statements on a table of keys and
//! values, each sent to a replica of its key.
//!
//! All statements are marked as idempotent, so the driver repeats a write whose connection breaks,
//! and may send it to a second node. It gives each write one timestamp, which makes that safe.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Error, Level};
use scylla::client::PoolSize;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::errors::{DbError, ExecutionError, RequestAttemptError};
use scylla::policies::retry::FallthroughRetryPolicy;
use scylla::policies::speculative_execution::SimpleSpeculativeExecutionPolicy;
use scylla::policies::timestamp_generator::MonotonicTimestampGenerator;
use scylla::statement::prepared::PreparedStatement;
use scylla::statement::{Consistency, Statement};

use super::Target;
use super::store::no_response;

/// Stands in for the keyspace `default`, whose name is a keyword of CQL.
const DEFAULT_KEYSPACE: &str = "kvbench";
/// A change of the schema waits for all nodes, which can take much longer than a request.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(crate) struct Cassandra(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The endpoints, for messages. The driver does not say which node has failed a request.
    addresses: String,
    session: Session,
    select: PreparedStatement,
    insert: PreparedStatement,
    delete: PreparedStatement,
}

impl Cassandra {
    /// Opens `connections` to each node, or for ScyllaDB to each shard. Creates the keyspace, with
    /// three replicas, and the table `kvbench`, unless they exist.
    pub(super) async fn connect(
        target: &Target,
        connections: NonZeroUsize,
        retries: bool,
    ) -> Result<Cassandra, Error> {
        let addresses = target.addresses().join(",");
        let failed = |error: &dyn std::error::Error| Error::Rejected {
            endpoint: addresses.clone(),
            message: error.to_string(),
        };
        let (read, write) = (consistency(target.read_level)?, consistency(target.write_level)?);
        let keyspace = keyspace(&target.keyspace)?;
        let session = builder(target, connections, retries).build().await;
        let session = session.map_err(|error| failed(&error))?;
        if session
            .get_cluster_state()
            .get_keyspace(&keyspace)
            .is_none_or(|keyspace| !keyspace.tables.contains_key("kvbench"))
        {
            create_table(&session, &keyspace).await.map_err(|error| failed(&error))?;
        }
        let prepare = async |text: String, level| {
            let mut statement = session.prepare(text).await.map_err(|error| failed(&error))?;
            statement.set_consistency(level);
            statement.set_is_idempotent(true);
            statement.set_use_cached_result_metadata(true);
            Ok::<_, Error>(statement)
        };
        let table = format!("\"{keyspace}\".kvbench");
        let select = prepare(format!("SELECT value FROM {table} WHERE key = ?"), read).await?;
        let insert = format!("UPDATE {table} USING TTL ? SET value = ? WHERE key = ?");
        let insert = prepare(insert, write).await?;
        let delete = prepare(format!("DELETE FROM {table} WHERE key = ?"), write).await?;
        Ok(Cassandra(Arc::new(Shared { addresses, session, select, insert, delete })))
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        let result = self.0.session.execute_unpaged(&self.0.select, (&key[..],)).await;
        let result = result.map_err(|error| self.error_of(&error, false))?;
        let unexpected = |error: &dyn std::error::Error| Error::Protocol {
            endpoint: self.0.addresses.clone(),
            message: error.to_string(),
        };
        let rows = result.into_rows_result().map_err(|error| unexpected(&error))?;
        let row = rows.maybe_first_row::<(Option<Bytes>,)>().map_err(|error| unexpected(&error))?;
        Ok(row.and_then(|(value,)| value))
    }

    pub(super) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        // A TTL has whole seconds, and 0 means none.
        let seconds = ttl.map_or(0, |ttl| ttl.as_secs_f64().ceil() as i32);
        let values = (seconds, &value[..], &key[..]);
        let result = self.0.session.execute_unpaged(&self.0.insert, values).await;
        result.map(drop).map_err(|error| self.error_of(&error, true))
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<(), Error> {
        let result = self.0.session.execute_unpaged(&self.0.delete, (&key[..],)).await;
        result.map(drop).map_err(|error| self.error_of(&error, true))
    }

    /// The driver reports only its last attempt. An earlier one may have applied a write, so only
    /// a write that no node would accept counts as not applied.
    fn error_of(&self, error: &ExecutionError, is_write: bool) -> Error {
        let (endpoint, message) = (self.0.addresses.clone(), error.to_string());
        let ExecutionError::LastAttemptError(RequestAttemptError::DbError(cause, _)) = error else {
            return no_response(&endpoint, is_write, message);
        };
        match cause {
            DbError::Invalid | DbError::Unauthorized => Error::Invalid { endpoint, message },
            _ if is_write => Error::Indeterminate { endpoint, message },
            DbError::Overloaded | DbError::RateLimitReached { .. } => {
                Error::Overloaded { endpoint, message }
            }
            DbError::Unavailable { .. } => Error::Rejected { endpoint, message },
            _ => Error::TimedOut { endpoint, message },
        }
    }
}

/// The driver's default load balancing is token-aware.
fn builder(target: &Target, connections: NonZeroUsize, retries: bool) -> SessionBuilder {
    let mut profile = ExecutionProfile::builder().request_timeout(Some(target.timeout));
    if let Some(retry_interval) = target.speculate {
        // With three replicas, two further attempts reach all of them.
        let policy = SimpleSpeculativeExecutionPolicy { max_retry_count: 2, retry_interval };
        profile = profile.speculative_execution_policy(Some(Arc::new(policy)));
    }
    if !retries {
        profile = profile.retry_policy(Arc::new(FallthroughRetryPolicy::new()));
    }
    let mut builder = SessionBuilder::new()
        .known_nodes(target.addresses())
        .connection_timeout(target.timeout)
        .pool_size(PoolSize::PerShard(connections))
        .timestamp_generator(Arc::new(MonotonicTimestampGenerator::new()))
        .default_execution_profile_handle(profile.build().into_handle());
    let endpoint = target.parsed_endpoints().swap_remove(0);
    if let Some(password) = endpoint.password {
        builder = builder.user(endpoint.user.unwrap_or_default(), password);
    }
    builder
}

async fn create_table(session: &Session, keyspace: &str) -> Result<(), Box<ExecutionError>> {
    for text in [
        format!(
            "CREATE KEYSPACE IF NOT EXISTS \"{keyspace}\" WITH replication = \
             {{'class': 'NetworkTopologyStrategy', 'replication_factor': 3}}"
        ),
        format!(
            "CREATE TABLE IF NOT EXISTS \"{keyspace}\".kvbench (key blob PRIMARY KEY, value blob)"
        ),
    ] {
        let mut statement = Statement::new(text);
        statement.set_request_timeout(Some(SCHEMA_TIMEOUT));
        session.query_unpaged(statement, ()).await?;
    }
    Ok(())
}

/// Checks the name, which becomes part of the statements.
fn keyspace(name: &str) -> Result<String, Error> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        let message = "the name of a Cassandra keyspace has only letters, digits and underscores";
        return Err(Error::Config(message.into()));
    }
    Ok(if name == "default" { DEFAULT_KEYSPACE } else { name }.to_owned())
}

fn consistency(level: Option<Level>) -> Result<Consistency, Error> {
    Ok(match level.unwrap_or(Level::Quorum) {
        Level::One => Consistency::One,
        Level::Two => Consistency::Two,
        Level::Three => Consistency::Three,
        Level::Quorum => Consistency::Quorum,
        Level::All => Consistency::All,
        Level::LocalQuorum => Consistency::LocalQuorum,
        Level::EachQuorum => Consistency::EachQuorum,
        Level::Number(replicas) => match replicas.get() {
            1 => Consistency::One,
            2 => Consistency::Two,
            3 => Consistency::Three,
            _ => return Err(Error::Config(format!("Cassandra has no level {replicas}"))),
        },
    })
}
