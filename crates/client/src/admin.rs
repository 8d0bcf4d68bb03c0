//! Operator calls and their results, one file per subject. `calls`, `change` and `members` send the
//! requests: to any node, to the first that accepts a change, or to every member.

pub(crate) mod calls;
pub(crate) mod change;
pub(crate) mod cluster_state;
pub(crate) mod compact;
pub(crate) mod gc;
pub(crate) mod health;
pub(crate) mod hints;
pub(crate) mod keyspace;
pub(crate) mod layout;
pub(crate) mod members;
pub(crate) mod outline;
pub(crate) mod redis;
pub(crate) mod repair;
pub(crate) mod security;
pub(crate) mod status;
pub(crate) mod trace;
pub(crate) mod tracker;
pub(crate) mod verify;
pub(crate) mod watch;
pub(crate) mod why;

use crate::{Bytes, Client, Error, StatusReport, Why};

/// Operator calls, from [`Client::admin`]. Later versions may add fields to their results.
///
/// ```no_run
/// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
/// for problem in client.admin().health().await?.problems {
///     println!("{}", problem.message);
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Admin<'a> {
    pub(crate) client: &'a Client,
}

impl Admin<'_> {
    /// Returns the cluster's status, as seen by one of the endpoints.
    ///
    /// # Errors
    /// As [`Client::get`]. Every endpoint is tried once.
    pub async fn status(self) -> Result<StatusReport, Error> {
        let core = self.client.core();
        calls::status(&core.routes, core.config.timeout).await.map(StatusReport::from)
    }

    /// Returns each replica's state for a key of the client's keyspace: its versions, including
    /// tombstones and expired values, its causal context, and the hints that members hold for it.
    ///
    /// # Errors
    /// As [`Admin::status`]. An unresponsive replica is not an error, and is reported in its own
    /// entry. [`Why::silent`](crate::Why::silent) lists the members that do not report their hints.
    pub async fn why(self, key: impl Into<Bytes>) -> Result<Why, Error> {
        let core = self.client.core();
        calls::why(&core.routes, core.config.timeout, self.client.keyspace(), key.into())
            .await
            .map(Why::from)
    }
}
