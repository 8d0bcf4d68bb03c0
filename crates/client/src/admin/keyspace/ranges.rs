//! The ranges of a keyspace with placement `range`.

use std::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::keyspaces_client::KeyspacesClient;
use tokio::time::{Instant, sleep};

use crate::admin::{calls, change};
use crate::convert::timeout_ms;
use crate::transport::channel::Channel;
use crate::{Admin, Error};

/// For how long a node works on a move before it reports the progress.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a poll has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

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
    /// Whether `from` and `to` are left out, because the user may not read the keyspace.
    pub is_hidden: bool,
    /// Whether the nodes have chosen the boundary at `from`, and may remove it by a merge. False
    /// for the first range, and in a [`RangeMove`].
    pub is_automatic: bool,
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
    /// has not responded, or has several ranges that were too large to read in time.
    pub keys: Option<u64>,
    /// Their size, as the split size counts it.
    pub bytes: Option<u64>,
    /// The recent rate of its commands and transactions.
    pub calls_per_second: Option<u64>,
}

/// A range that is being copied to another journal.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeMove {
    /// Its bounds, and the partition that still has it.
    pub range: KeyspaceRange,
    /// The partition that will have it.
    pub target: u32,
    /// The number of keys that are copied.
    pub keys: u64,
    /// Their size.
    pub bytes: u64,
    /// Why it has made no progress for some seconds, with the remedy.
    pub obstacle: Option<String>,
}

/// The ranges of a keyspace.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeListing {
    /// In the order of their keys.
    pub ranges: Vec<RangeStatus>,
    /// The moves in progress.
    pub moves: Vec<RangeMove>,
}

impl Admin<'_> {
    /// Lists the ranges of a keyspace. Needs the right `monitor`. Without `read` on the keyspace,
    /// their bounds are [hidden](KeyspaceRange::is_hidden).
    ///
    /// # Errors
    /// As [`Admin::status`]; [`Error::NotFound`] if the keyspace does not exist, and
    /// [`Error::Invalid`] unless it has placement `range`.
    pub async fn ranges(self, keyspace: &str) -> Result<RangeListing, Error> {
        let core = self.client.core();
        let timeout = core.config.timeout;
        // The node must give up on a silent journal before the client gives up on the node.
        let timeout_ms = timeout_ms(timeout / 2);
        let request = v1::ListRangesRequest { keyspace: keyspace.into(), timeout_ms };
        let call =
            async move |mut node: KeyspacesClient<Channel>| node.list_ranges(request.clone()).await;
        let answer = calls::ask_on(&core.routes, timeout, KeyspacesClient::new, call).await;
        let (_, response) = answer?;
        Ok(RangeListing {
            ranges: response.ranges.into_iter().map(RangeStatus::from_wire).collect(),
            moves: response.moves.into_iter().map(RangeMove::from_wire).collect(),
        })
    }

    /// Moves the keys from `key` to the end of their range to another journal, and waits for that.
    /// Requests go on meanwhile. If a range begins at `key` already, nothing moves. Either way, the
    /// boundary is *pinned*: no automatic merge removes it.
    ///
    /// `progress` is called every second or so, with `None` while the move waits for another one.
    /// If the future is dropped, the nodes finish a move that has begun.
    ///
    /// # Errors
    /// As [`Admin::ranges`], but it needs the right `manage`. It also fails if the move is
    /// [cancelled](Admin::cancel_moves), or the cluster is unavailable for longer than the client's
    /// timeout. It can be repeated after any error.
    pub async fn split_range(
        self,
        keyspace: &str,
        key: impl Into<Bytes>,
        progress: impl FnMut(Option<&RangeMove>),
    ) -> Result<(), Error> {
        let request = v1::MoveRangeRequest {
            keyspace: keyspace.into(),
            key: key.into(),
            ..Default::default()
        };
        self.move_range(request, progress).await
    }

    /// Like [`Admin::split_range`], but joins the range that begins at `key` to the one before. It
    /// does nothing if none begins there.
    ///
    /// # Errors
    /// As [`Admin::split_range`].
    pub async fn merge_range(
        self,
        keyspace: &str,
        key: impl Into<Bytes>,
        progress: impl FnMut(Option<&RangeMove>),
    ) -> Result<(), Error> {
        let request = v1::MoveRangeRequest {
            keyspace: keyspace.into(),
            key: key.into(),
            merge: true,
            ..Default::default()
        };
        self.move_range(request, progress).await
    }

    /// Cancels the moves of a keyspace: all, or those of the ranges that have `key`. Returns those
    /// that had not ended yet. Their keys stay where they are, and for ten minutes the nodes start
    /// no move of those journals by themselves.
    ///
    /// # Errors
    /// As [`Admin::split_range`], and if the target of a move does not respond.
    pub async fn cancel_moves(
        self,
        keyspace: &str,
        key: Option<Bytes>,
    ) -> Result<Vec<RangeMove>, Error> {
        let core = self.client.core();
        let request = v1::CancelMovesRequest { keyspace: keyspace.into(), key, timeout_ms: 0 };
        let call = async move |mut node: KeyspacesClient<Channel>| {
            node.cancel_moves(request.clone()).await
        };
        let timeout = core.config.timeout + 4 * POLL_TIMEOUT;
        let (_, response) =
            calls::ask_on(&core.routes, timeout, KeyspacesClient::new, call).await?;
        Ok(response.cancelled.into_iter().map(RangeMove::from_wire).collect())
    }

    /// Lets automatic merges remove the boundaries at `keys`, or with `None` all boundaries. Keys
    /// that are not pinned are ignored.
    ///
    /// # Errors
    /// As [`Admin::split_range`].
    pub async fn unpin_boundaries(
        self,
        keyspace: &str,
        keys: Option<Vec<Bytes>>,
    ) -> Result<(), Error> {
        let core = self.client.core();
        let request = v1::UnpinBoundariesRequest {
            keyspace: keyspace.into(),
            all: keys.is_none(),
            keys: keys.unwrap_or_default(),
            timeout_ms: 0,
        };
        let call = async move |mut node: KeyspacesClient<Channel>, timeout_ms| {
            node.unpin_boundaries(v1::UnpinBoundariesRequest { timeout_ms, ..request.clone() })
                .await
        };
        change::change(&core.routes, core.config.timeout, KeyspacesClient::new, call).await?;
        Ok(())
    }

    async fn move_range(
        self,
        mut request: v1::MoveRangeRequest,
        mut progress: impl FnMut(Option<&RangeMove>),
    ) -> Result<(), Error> {
        let core = self.client.core();
        request.timeout_ms = timeout_ms(POLL_TIMEOUT);
        let timeout = core.config.timeout + 4 * POLL_TIMEOUT;
        let mut answered_at = Instant::now();
        loop {
            let sent = request.clone();
            let call =
                async move |mut node: KeyspacesClient<Channel>| node.move_range(sent.clone()).await;
            let answer = calls::ask_on(&core.routes, timeout, KeyspacesClient::new, call).await;
            let response = match answer {
                Ok((_, response)) => response,
                // A poll is much shorter than the timeout, so an election, a restart or a
                // truncation can fail it. Polls are idempotent.
                Err(Error::Rejected { .. } | Error::TimedOut { .. } | Error::Connect { .. })
                    if answered_at.elapsed() < core.config.timeout =>
                {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            answered_at = Instant::now();
            if response.done {
                return Ok(());
            }
            request.has_begun |= response.progress.is_some();
            progress(response.progress.map(RangeMove::from_wire).as_ref());
        }
    }
}

impl RangeMove {
    fn from_wire(running: v1::RangeMove) -> Self {
        let v1::RangeMove { start, end, bounds_hidden, source, target, keys, bytes, obstacle } =
            running;
        Self {
            range: KeyspaceRange {
                from: start,
                to: end,
                partition: source,
                is_hidden: bounds_hidden,
                is_automatic: false,
            },
            target,
            keys,
            bytes,
            obstacle,
        }
    }
}

impl KeyspaceRange {
    pub(super) fn all_of(keyspace: &v1::Keyspace) -> Vec<Self> {
        let mut all = Vec::new();
        let Some(ranges) = &keyspace.ranges else { return all };
        let mut is_automatic = false;
        let mut from = Bytes::new();
        for (index, &partition) in ranges.partitions.iter().enumerate() {
            let to = ranges.split_at.get(index).cloned();
            all.push(Self { from, to: to.clone(), partition, is_hidden: false, is_automatic });
            let Some(next) = to else { break };
            from = next;
            let is_pinned = keyspace.pins.as_ref().and_then(|pins| pins.is_pinned.get(index));
            is_automatic = is_pinned == Some(&false);
        }
        all
    }
}

impl RangeStatus {
    fn from_wire(status: v1::RangeStatus) -> Self {
        let v1::RangeStatus {
            start,
            end,
            bounds_hidden,
            partition,
            leader,
            keys,
            bytes,
            calls_per_second,
            is_automatic,
        } = status;
        Self {
            range: KeyspaceRange {
                from: start,
                to: end,
                partition,
                is_hidden: bounds_hidden,
                is_automatic,
            },
            leader,
            keys,
            bytes,
            calls_per_second,
        }
    }
}
