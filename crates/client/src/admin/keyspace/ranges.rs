//! The ranges of a keyspace with placement `range`.

use bytes::Bytes;
use kvorum_wire::internal::v1;
use kvorum_wire::internal::v1::keyspaces_client::KeyspacesClient;

use crate::admin::calls;
use crate::compat::error_text::recognise_older_node;
use crate::convert::timeout_ms;
use crate::transport::channel::Channel;
use crate::{Admin, Error};

/// The keys with `from <= key < to`, which are in one journal.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyspaceRange {
    /// Empty for the first range.
    pub from: Bytes,
    /// `None` for the last range.
    pub to: Option<Bytes>,
    /// The partition of its journal, which may have further ranges.
    pub partition: u32,
}

/// A range with its leader and size.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeStatus {
    /// Its bounds and partition.
    pub range: KeyspaceRange,
    /// The name of the partition's first replica that is up, which is its preferred leader.
    pub leader: Option<String>,
    /// The number of keys, including expired ones that are not deleted yet. `None` if its journal
    /// has not responded, or has further ranges.
    pub keys: Option<u64>,
    /// An estimate of the disk space for one copy of its live data, up to 30 seconds old. `None` if
    /// no replica has measured it, or if its journal has further ranges.
    pub bytes: Option<u64>,
}

impl Admin<'_> {
    /// Returns the ranges of a keyspace in the order of their keys. Needs the right `monitor`.
    ///
    /// # Errors
    /// As [`Admin::status`]; [`Error::NotFound`] if the keyspace does not exist, and
    /// [`Error::Invalid`] unless it has placement `range`.
    pub async fn ranges(self, keyspace: &str) -> Result<Vec<RangeStatus>, Error> {
        let core = self.client.core();
        let timeout = core.config.timeout;
        // The node must give up on a silent journal before the client gives up on the node.
        let timeout_ms = timeout_ms(timeout / 2);
        let request = v1::ListRangesRequest { keyspace: keyspace.into(), timeout_ms };
        let call =
            async move |mut node: KeyspacesClient<Channel>| node.list_ranges(request.clone()).await;
        let answer = calls::ask_on(&core.routes, timeout, KeyspacesClient::new, call).await;
        let (_, response) = answer.map_err(recognise_older_node)?;
        Ok(response.ranges.into_iter().map(RangeStatus::from_wire).collect())
    }
}

impl KeyspaceRange {
    pub(super) fn all_of(ranges: &v1::Ranges) -> Vec<Self> {
        let mut all = Vec::new();
        let mut from = Bytes::new();
        for (index, &partition) in ranges.partitions.iter().enumerate() {
            let to = ranges.split_at.get(index).cloned();
            all.push(Self { from, to: to.clone(), partition });
            let Some(next) = to else { break };
            from = next;
        }
        all
    }
}

impl RangeStatus {
    fn from_wire(status: v1::RangeStatus) -> Self {
        let v1::RangeStatus { start, end, partition, leader, keys, bytes } = status;
        Self { range: KeyspaceRange { from: start, to: end, partition }, leader, keys, bytes }
    }
}
