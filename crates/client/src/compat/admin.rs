//! The predecessors of the calls of [`Admin`](crate::Admin).

use crate::{
    Bytes, Client, Error, Health, HealthReport, Keyspace, KeyspaceAlteration, KeyspaceDescription,
    KeyspaceDescriptions, Keyspaces, NewKeyspace, Status, StatusWithGc, Why, WhyWithGc,
};

impl Client {
    /// Returns the cluster's status.
    #[deprecated(note = "use `admin().status()`")]
    pub async fn status(&self) -> Result<Status, Error> {
        Ok(self.admin().status().await?.status)
    }

    /// Like [`Client::status`], with the state of garbage collection.
    #[deprecated(note = "use `admin().status()`")]
    pub async fn status_with_gc(&self) -> Result<StatusWithGc, Error> {
        self.admin().status().await
    }

    /// Returns each replica's state for a key.
    #[deprecated(note = "use `admin().why()`")]
    pub async fn why(&self, key: impl Into<Bytes>) -> Result<Why, Error> {
        Ok(self.admin().why(key).await?.why)
    }

    /// Like [`Client::why`], with the state of garbage collection.
    #[deprecated(note = "use `admin().why()`")]
    pub async fn why_with_gc(&self, key: impl Into<Bytes>) -> Result<WhyWithGc, Error> {
        self.admin().why(key).await
    }

    /// Returns the cluster's health, or `None` if the node is too old to report it.
    #[deprecated(note = "use `admin().health()`")]
    pub async fn health(&self) -> Result<Option<Health>, Error> {
        self.reported_health().await
    }

    /// Like [`Client::health`], for a node of any version.
    #[deprecated(note = "use `admin().health()`")]
    pub async fn health_report(&self) -> Result<HealthReport, Error> {
        self.admin().health().await
    }

    /// Returns all keyspaces.
    #[deprecated(note = "use `admin().keyspaces()`")]
    pub async fn keyspaces(&self) -> Result<Keyspaces, Error> {
        let list = self.admin().keyspaces().await?;
        let keyspaces = list.keyspaces.into_iter().map(|described| described.keyspace).collect();
        Ok(Keyspaces { keyspaces, version: list.version })
    }

    /// Like [`Client::keyspaces`], with the size limits.
    #[deprecated(note = "use `admin().keyspaces()`")]
    pub async fn describe_keyspaces(&self) -> Result<KeyspaceDescriptions, Error> {
        self.admin().keyspaces().await
    }

    /// Creates a keyspace.
    #[deprecated(note = "use `admin().create_keyspace()`")]
    pub async fn create_keyspace(&self, new: &NewKeyspace) -> Result<Keyspace, Error> {
        Ok(self.admin().create_keyspace(new).await?.keyspace)
    }

    /// Like [`Client::create_keyspace`], and also returns the size limit.
    #[deprecated(note = "use `admin().create_keyspace()`")]
    pub async fn create_and_describe_keyspace(
        &self,
        new: &NewKeyspace,
    ) -> Result<KeyspaceDescription, Error> {
        self.admin().create_keyspace(new).await
    }

    /// Alters a keyspace, and returns its new settings.
    #[deprecated(note = "use `admin().alter_keyspace()`")]
    pub async fn alter_keyspace(
        &self,
        name: impl Into<String>,
        alteration: &KeyspaceAlteration,
    ) -> Result<Keyspace, Error> {
        Ok(self.admin().alter_keyspace(name, alteration).await?.keyspace)
    }

    /// Like [`Client::alter_keyspace`], and also returns the size limit.
    #[deprecated(note = "use `admin().alter_keyspace()`")]
    pub async fn alter_and_describe_keyspace(
        &self,
        name: impl Into<String>,
        alteration: &KeyspaceAlteration,
    ) -> Result<KeyspaceDescription, Error> {
        self.admin().alter_keyspace(name, alteration).await
    }
}
