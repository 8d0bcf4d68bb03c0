//! Creates clients that talk to one node each.

use core::time::Duration;

use kvorum_client::{Client, Config, Credentials, Error, Route};

/// The settings that the clients of single nodes share.
#[derive(Debug)]
pub(crate) struct Connector {
    credentials: Credentials,
    timeout: Duration,
    /// Once known, a node of another cluster that has taken over an address is rejected.
    cluster: Option<String>,
}

impl Connector {
    /// Takes the timeout and the cluster id from `client`.
    pub(crate) fn new(client: &Client, credentials: &Credentials) -> Self {
        let cluster = client.cluster_id().map(str::to_owned);
        Self { credentials: credentials.clone(), timeout: client.timeout(), cluster }
    }

    /// Restricts later clients to the cluster that `client` has reached.
    pub(crate) fn pin(&mut self, client: &Client) {
        if let Some(cluster) = client.cluster_id() {
            self.cluster = Some(cluster.to_owned());
        }
    }

    pub(crate) fn client(&self, address: &str) -> Result<Client, Error> {
        let mut config = Config::new([address]).route(Route::Endpoints).timeout(self.timeout);
        if let Some(cluster) = &self.cluster {
            config = config.cluster(cluster);
        }
        Client::lazy(config.credentials(self.credentials.clone()))
    }
}

/// Whether a member's client address is known. A status has `?` for one that is not.
pub(crate) fn is_known(address: &str) -> bool {
    address != "?"
}
