//! The watch cursor of a request that crosses the journals of a keyspace with placement `range`.
//!
//! A reply has a position in one journal only. The node asks the others for theirs before it starts
//! the request, so a watch from there can repeat a change that the request has seen, but misses
//! none. A request within one journal needs no poll.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_journal::Range;
use kvorum_node::ClientOperation;
use kvorum_ring::PartitionId;

use crate::watch::WatchCursor;
use crate::{ApiRequest, Feed};

/// The journals that the cursor of a reply should cover. Clones share the positions.
#[derive(Clone)]
pub struct Coverage(Arc<Shared>);

struct Shared {
    feeds: Vec<Feed>,
    earlier: OnceLock<WatchCursor>,
}

/// The keys of a transaction, or of all pages of a read.
struct Reach {
    keys: Range,
    /// The longest prefix whose watch sees all those keys.
    prefix: Bytes,
}

impl Coverage {
    /// Makes the node take the positions, if the request crosses journals. A protocol that returns
    /// cursors keeps the result, to [widen](Self::widen) that of the reply.
    pub fn attach(request: &mut ApiRequest, view: &View) -> Option<Self> {
        if request.outer_keys.is_none() && !is_first_page(request) {
            return None;
        }
        let catalog = &view.catalog;
        let keyspace = catalog.by_name(&request.keyspace)?.id;
        let ranges = catalog.ranges(keyspace)?;
        let Reach { keys, prefix } = Reach::of(request)?;
        if ranges.journals_of(&keys).len() == 1 {
            return None;
        }
        let storage_id = catalog.storage_id(keyspace)?;
        let mut feeds = Vec::new();
        for journal in ranges.journals_of(&Range::of_prefix(prefix)) {
            feeds.push(Feed { keyspace, storage_id, partition: PartitionId(journal as u16) });
        }
        request.coverage = Some(Self(Arc::new(Shared { feeds, earlier: OnceLock::new() })));
        request.coverage.clone()
    }

    /// At least two journals of one storage id.
    pub fn feeds(&self) -> &[Feed] {
        &self.0.feeds
    }

    /// Keeps positions that were taken before the request started.
    pub fn set_positions(&self, earlier: WatchCursor) {
        let _ = self.0.earlier.set(earlier);
    }

    /// Adds the positions that the cursor of the reply lacks.
    pub fn widen(&self, cursor: &mut WatchCursor) {
        let Some(earlier) = self.0.earlier.get() else { return };
        // After a truncation, the positions belong to other journals than the reply's.
        if earlier.storage_id != cursor.storage_id {
            return;
        }
        for (partition, position) in &earlier.positions {
            cursor.positions.entry(*partition).or_insert(*position);
        }
    }
}

fn is_first_page(request: &ApiRequest) -> bool {
    match &request.operation {
        ClientOperation::Scan(scan) => scan.after.is_none() && !request.of_pages,
        ClientOperation::Range(read) => read.after.is_none() && !request.of_pages,
        _ => false,
    }
}

impl Reach {
    fn of(request: &ApiRequest) -> Option<Self> {
        match &request.operation {
            ClientOperation::Scan(scan) => Some(Self::of_prefix(&scan.prefix)),
            ClientOperation::Range(read) => {
                let mut reach = Self::of_prefix(&read.prefix);
                reach.keys.start = reach.keys.start.max(read.start.clone());
                reach.keys.end = reach.keys.end.into_iter().chain(read.end.clone()).min();
                Some(reach)
            }
            _ => {
                let (lowest, highest) = request.outer_keys.as_ref()?;
                let mut keys = Range::of_key(highest.clone());
                keys.start = lowest.clone();
                let shared = lowest.iter().zip(highest).take_while(|(left, right)| left == right);
                Some(Self { keys, prefix: lowest.slice(..shared.count()) })
            }
        }
    }

    fn of_prefix(prefix: &Bytes) -> Self {
        Self { keys: Range::of_prefix(prefix.clone()), prefix: prefix.clone() }
    }
}
