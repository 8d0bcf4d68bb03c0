//! Counts the keys of a keyspace with placement `range`, without holding up any other request.

use std::time::Duration;

use futures_util::future::join_all;
use kvorum_journal::{RangeMap, RangeReport, Tally};
use kvorum_node::ClientOperation;
use kvorum_ring::PartitionId;

use crate::{Failure, Host, Retry};

/// The [`Tally`] of a keyspace's journals. Returns `None` if the keyspace has no ranges.
pub async fn count_ranges(host: &dyn Host, keyspace: &str) -> Result<Option<u64>, Failure> {
    let mut retry = Retry::new(host, false);
    loop {
        match attempt(host, keyspace, retry.timeout()).await {
            Ok(keys) => return Ok(keys),
            Err(failure) => retry.after(failure).await?,
        }
    }
}

async fn attempt(host: &dyn Host, name: &str, timeout: Duration) -> Result<Option<u64>, Failure> {
    let found = host.with_view(|view| {
        let keyspace = view.catalog.by_name(name)?.id;
        let map = RangeMap::clone(view.catalog.ranges(keyspace)?);
        Some((keyspace, view.catalog.storage_id(keyspace)?, map))
    });
    let Some((keyspace, storage_id, map)) = found else { return Ok(None) };
    let ask = |journal: u32| {
        let partition = PartitionId(journal as u16);
        let operation = ClientOperation::ask_journal(storage_id, partition, Tally::request());
        host.call_internal(keyspace, timeout, operation)
    };
    let mut tally = Tally::new(map);
    loop {
        let missing = tally.missing();
        if missing.is_empty() {
            let why = "a range has moved while the keys were counted; try again";
            return tally.total().map(Some).ok_or_else(|| Failure::Unavailable(why.to_owned()));
        }
        let requests: Vec<_> = missing.iter().copied().map(ask).collect();
        for (journal, response) in missing.into_iter().zip(join_all(requests).await) {
            tally.add(journal, &response.into_answer::<RangeReport>()?);
        }
    }
}
