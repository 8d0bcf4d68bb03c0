//! Truncating keyspaces.

use kvorum_wire::v1;
use kvorum_wire::v1::keyspaces_client::KeyspacesClient;

use crate::Client;
use crate::admin::change;
use crate::error::Error;
use crate::transport::channel::Channel;

/// The result of a truncation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Truncation {
    /// The names of the members that were down or did not confirm in time. They discard their data
    /// as soon as they reach another member. Until then, a read that contacts only such members can
    /// return it.
    pub unconfirmed: Vec<String>,
}

impl Client {
    /// Removes all keys of up to 1,000 keyspaces in one step, and keeps their ids and settings.
    /// Returns once all live members have applied the change, waiting at most two seconds for that.
    ///
    /// # Errors
    /// As [`Admin::alter_keyspace`](crate::Admin::alter_keyspace); if one keyspace does not exist,
    /// none is truncated.
    pub async fn truncate_keyspaces(
        &self,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Truncation, Error> {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        let call = async |channel: Channel, timeout_ms| {
            let request = v1::TruncateKeyspacesRequest { names: names.clone(), timeout_ms };
            KeyspacesClient::new(channel).truncate_keyspaces(request).await
        };
        let core = self.core();
        let answer = change::change(&core.routes, core.config.timeout, |it| it, call).await?;
        Ok(Truncation { unconfirmed: answer.unconfirmed })
    }
}
