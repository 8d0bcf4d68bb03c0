//! Pins a client to one cluster: the configured one, or else that of the first node that reports
//! one. An address may lead to another cluster, through a forwarded port, a reused IP address or a
//! typo. Such a node counts as unreachable.

use std::sync::{Arc, OnceLock};

use kvorum_wire::{CLUSTER_HEADER, WRONG_CLUSTER_HEADER};
use tonic::Status;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

/// The cluster's id, or a prefix of it. Clones share it, and once set it never changes.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterPin(Arc<OnceLock<String>>);

impl ClusterPin {
    pub(crate) fn new(configured: Option<&str>) -> Self {
        Self(Arc::new(configured.map_or_else(OnceLock::new, |id| id.to_owned().into())))
    }

    pub(crate) fn id(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    /// The value of [`CLUSTER_HEADER`] for requests, once the cluster is known.
    pub(crate) fn header(&self) -> Option<AsciiMetadataValue> {
        self.id()?.parse().ok()
    }

    /// Checks the cluster id that a node reports. An empty one is accepted.
    pub(crate) fn check(&self, reported: &str) -> Result<(), Status> {
        if reported.is_empty() {
            return Ok(());
        }
        let expected = self.0.get_or_init(|| reported.to_owned());
        if reported.starts_with(expected) {
            return Ok(());
        }
        Err(Status::unavailable(kvorum_wire::wrong_cluster(reported, expected)))
    }
}

/// The cluster id in a response: empty while the node has no layout, none from older nodes.
pub(crate) fn reported(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(CLUSTER_HEADER)?.to_str().ok()
}

/// Whether a node rejected a call, without executing it, because it is in another cluster.
pub(crate) fn is_wrong_cluster(status: &Status) -> bool {
    status.metadata().contains_key(WRONG_CLUSTER_HEADER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_reported_cluster_is_kept() {
        let pin = ClusterPin::default();
        assert!(pin.check("").is_ok() && pin.header().is_none());
        assert!(pin.clone().check("4f2a01").is_ok());
        assert_eq!(pin.header().unwrap(), "4f2a01");
        assert!(pin.check("4f2a02").is_err() && pin.check("4f2a01").is_ok());
    }

    #[test]
    fn a_configured_prefix_overrides_the_first_response() {
        let pin = ClusterPin::new(Some("4f2a"));
        assert!(pin.check("900001").is_err() && pin.check("4f2a01").is_ok());
    }
}
