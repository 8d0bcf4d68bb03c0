//! Checks the caller's rights while a restore is planned, so that it is not refused halfway.

use kvorum_client::{Client, Identity, Rights};

use super::RestoreError;
use crate::retry::retrying;

/// The user of a restore.
pub(super) struct Caller(Identity);

impl Caller {
    pub(super) async fn identify(client: &Client) -> Result<Caller, RestoreError> {
        match retrying(|| client.who_am_i()).await {
            Ok(identity) => Ok(Caller(identity)),
            Err(error) => Err(RestoreError::cluster("check the user's rights", error)),
        }
    }

    pub(super) fn check_write(&self, keyspace: &str) -> Result<(), RestoreError> {
        self.check("write", |rights| &rights.write, "write to", keyspace)
    }

    /// `action` is what the right is needed for, such as `create`.
    pub(super) fn check_manage(
        &self,
        action: &'static str,
        keyspace: &str,
    ) -> Result<(), RestoreError> {
        self.check("manage", |rights| &rights.manage, action, keyspace)
    }

    fn check(
        &self,
        right: &'static str,
        patterns: fn(&Rights) -> &Vec<String>,
        action: &'static str,
        keyspace: &str,
    ) -> Result<(), RestoreError> {
        let Identity { user, rights, .. } = &self.0;
        if rights.admin || patterns(rights).iter().any(|pattern| matches(pattern, keyspace)) {
            return Ok(());
        }
        let (user, keyspace) = (user.clone(), keyspace.to_owned());
        Err(RestoreError::Denied { user, right, action, keyspace })
    }
}

fn matches(pattern: &str, keyspace: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == keyspace, |prefix| keyspace.starts_with(prefix))
}
