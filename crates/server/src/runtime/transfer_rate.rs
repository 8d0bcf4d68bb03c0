//! The limit on rebalancing traffic that applies to this node: the one that was set last. A node's
//! `--transfer-rate` overrides the rate that the cluster had when the node started, and a later
//! `kvctl layout rate` overrides the flag.

use kvorum_cluster::{Layout, TransferRate};

#[derive(Debug)]
pub(crate) struct TransferLimit {
    /// `None` uses the capacity that client requests leave free.
    pub(crate) bytes_per_second: Option<u64>,
    has_seen_layout: bool,
    of_cluster: Option<TransferRate>,
}

impl TransferLimit {
    pub(crate) fn new(flag: Option<u64>) -> Self {
        Self { bytes_per_second: flag, has_seen_layout: false, of_cluster: None }
    }

    /// Follows the cluster's rate. Returns whether the limit has changed.
    pub(crate) fn follow(&mut self, layout: &Layout) -> bool {
        let is_first = !std::mem::replace(&mut self.has_seen_layout, true);
        let previous = std::mem::replace(&mut self.of_cluster, layout.transfer_rate());
        let flag_wins = is_first && self.bytes_per_second.is_some();
        let Some(rate) = self.of_cluster.filter(|rate| previous != Some(*rate) && !flag_wins)
        else {
            return false;
        };
        self.bytes_per_second = rate.bytes_per_second.map(u64::from);
        true
    }
}
