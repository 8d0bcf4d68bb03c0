//! Commands on a whole partition of a keyspace with journals, and their results.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{
    Activity, Changes, CommitStats, Counts, Cursor, Fill, Page, PageRow, PeerRequest, Quota, Range,
    Row, Usage, Watch,
};
use kvorum_record::{Entry, History, KeyspaceId, Record, Status};
use kvorum_register::Ballot;
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;
use prost::{Message, Oneof};

use super::command::{Command, KeyCommand, Outcome};
use super::paged::{ROOT_TAG, Staging, join_root, take_extent};
use crate::{ClientOperation, ClientResponse, FailureKind, RequestError};

/// A place in the changes of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedPosition {
    /// A truncation or a conversion retires it, and so ends the feed.
    pub storage_id: KeyspaceId,
    /// The partition.
    pub partition: PartitionId,
    /// The place in its journal.
    pub cursor: Cursor,
}

impl FeedPosition {
    pub(super) fn from_numbers(storage_id: u32, partition: u32, cursor: Cursor) -> Self {
        Self {
            storage_id: KeyspaceId(storage_id),
            partition: PartitionId(partition as u16),
            cursor,
        }
    }
}

/// The journals that a shard leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalStats {
    /// How many are in memory.
    pub open: u64,
    /// Their resources.
    pub usage: Usage,
    /// For how long the slowest flush has been running.
    pub longest_flush: Duration,
    /// The entries that were proposed since the start.
    pub entries: u64,
    /// The records that flushes have written since the start.
    pub flushed_records: u64,
    /// What they have done with other journals since the start.
    pub commits: CommitStats,
    /// How many transactions across journals have locks in them.
    pub intents: u64,
    /// The locks of the oldest of those.
    pub oldest_lock: Option<HeldLock>,
}

/// The locks that a transaction across journals has in one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldLock {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The partition whose keys are locked.
    pub partition: PartitionId,
    /// The partition whose journal decides the transaction.
    pub coordinator: PartitionId,
    /// For how long this leader has had them.
    pub age: Duration,
}

/// A shard's part in a keyspace with a size limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheStats {
    /// The size of the journals that it leads.
    pub bytes: u64,
    /// What it has done as a leader since the start.
    pub activity: Activity,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PartitionCommand {
    pub(crate) storage_id: u32,
    pub(crate) partition: u32,
    pub(crate) action: Action,
}

impl PartitionCommand {
    /// The size of the command in a frame.
    pub(super) fn bytes(&self) -> usize {
        let action_bytes = match &self.action {
            Action::Flush(()) => 0,
            action => action.encoded_len(),
        };
        self.storage_id.encoded_len() + self.partition.encoded_len() + action_bytes
    }
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Action {
    #[prost(message, tag = "3")]
    Page(PageRequest),
    #[prost(message, tag = "4")]
    Watch(Watch),
    /// Stores the command's key for a conversion, with any placement.
    #[prost(message, tag = "5")]
    Copy(Row),
    #[prost(message, tag = "6")]
    Count(()),
    #[prost(message, tag = "7")]
    AwaitMessages(()),
    /// The pages for a later `Copy`.
    #[prost(message, tag = "8")]
    Stage(Staging),
    #[prost(message, tag = "9")]
    Adopt(Adoption),
    /// Waits for a flush. The codec never sends this tag.
    #[prost(message, tag = "10")]
    Flush(()),
    /// Since peer protocol 15.
    #[prost(message, tag = "11")]
    Fill(FillRequest),
    /// Since peer protocol 15.
    #[prost(message, tag = "12")]
    Cut(()),
    /// From another journal of the keyspace. Since peer protocol 15.
    #[prost(message, tag = "13")]
    Peer(PeerRequest),
}

/// The output of [`Action::Cut`]: a cursor for each partition.
#[derive(Message)]
pub(crate) struct CutOutput {
    #[prost(uint32, tag = "1")]
    pub(crate) storage_id: u32,
    #[prost(btree_map = "uint32, message", tag = "2")]
    pub(crate) cursors: BTreeMap<u32, Cursor>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct FillRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) quota: Option<Quota>,
}

/// A step in bringing an abandoned copy back. One without pages or rows is the last.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Adoption {
    #[prost(fixed64, tag = "1")]
    pub(crate) copy_id: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) staging: Option<Staging>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) rows: Vec<PageRow>,
}

impl Adoption {
    pub(crate) fn is_last(&self) -> bool {
        self.staging.is_none() && self.rows.is_empty()
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PageRequest {
    #[prost(message, required, tag = "1")]
    pub(crate) range: Range,
    #[prost(bool, tag = "2")]
    pub(crate) keys_only: bool,
    /// Only the keys whose hash is in this partition.
    #[prost(uint32, optional, tag = "3")]
    pub(crate) hashed: Option<u32>,
    /// The most of those keys.
    #[prost(uint32, optional, tag = "4")]
    pub(crate) limit: Option<u32>,
    #[prost(bool, tag = "5")]
    pub(crate) with_roots: bool,
    /// For a conversion: the page ends as `NeedsJournal` if placement `key` cannot hold a value.
    #[prost(bool, tag = "6")]
    pub(crate) for_key_placement: bool,
    /// For pages in a keyspace with ranges: a key of their journal.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub(crate) home: Option<Bytes>,
}

#[derive(Message)]
pub(crate) struct PageOutput {
    #[prost(message, required, tag = "1")]
    pub(crate) page: Page,
    #[prost(uint32, tag = "2")]
    pub(crate) storage_id: u32,
    #[prost(uint32, tag = "3")]
    pub(crate) partition: u32,
    #[prost(uint32, optional, tag = "4")]
    pub(crate) hashed: Option<u32>,
}

impl KeyCommand {
    pub(crate) fn on_partition(
        storage_id: KeyspaceId,
        partition: PartitionId,
        action: Action,
    ) -> Self {
        let command =
            PartitionCommand { storage_id: storage_id.0, partition: partition.0.into(), action };
        Self::new(Bytes::new(), Command::Partition(Box::new(command)), None)
    }
}

impl ClientOperation {
    /// Waits for the next changes of a journal, for at most half of the request's timeout.
    #[must_use]
    pub fn watch(storage_id: KeyspaceId, partition: PartitionId, watch: Watch) -> Self {
        Self::Command(KeyCommand::on_partition(storage_id, partition, Action::Watch(watch)))
    }

    /// Counts the keys of a journal, without reading them.
    #[must_use]
    pub fn count(storage_id: KeyspaceId, partition: PartitionId) -> Self {
        Self::Command(KeyCommand::on_partition(storage_id, partition, Action::Count(())))
    }

    /// Asks any journal of a keyspace with placement `range` for the positions of all of them at
    /// one instant. No transaction is on both sides, and each position is between two commits.
    /// Writes wait meanwhile, for a few round trips.
    #[must_use]
    pub fn cut(storage_id: KeyspaceId, partition: PartitionId) -> Self {
        Self::Command(KeyCommand::on_partition(storage_id, partition, Action::Cut(())))
    }

    /// Asks how much a journal of a keyspace with a size limit holds, and replaces its quota. The
    /// leader responds from memory, without confirming its term.
    #[must_use]
    pub fn fill(storage_id: KeyspaceId, partition: PartitionId, quota: Option<Quota>) -> Self {
        let action = Action::Fill(FillRequest { quota });
        Self::Command(KeyCommand::on_partition(storage_id, partition, action))
    }

    /// Sends a request about ranges to a journal of a keyspace with placement `range`.
    #[must_use]
    pub fn ask_journal(
        storage_id: KeyspaceId,
        partition: PartitionId,
        request: PeerRequest,
    ) -> Self {
        Self::Command(KeyCommand::on_partition(storage_id, partition, Action::Peer(request)))
    }

    /// Waits until the messages of a journal's commits have reached the live nodes.
    #[must_use]
    pub fn await_messages(storage_id: KeyspaceId, partition: PartitionId) -> Self {
        Self::Command(KeyCommand::on_partition(storage_id, partition, Action::AwaitMessages(())))
    }

    /// Waits until a quorum's rows, which [`Self::Why`] shows, have all of a journal's commits.
    #[must_use]
    pub fn flush(storage_id: KeyspaceId, partition: PartitionId) -> Self {
        Self::Command(KeyCommand::on_partition(storage_id, partition, Action::Flush(())))
    }
}

impl ClientResponse {
    /// Interprets the response to a count.
    ///
    /// # Errors
    /// The request has failed, and can be repeated.
    pub fn into_counts(self) -> Result<Counts, RequestError> {
        decode_output(self.into_outcome()?.output)
    }

    /// Interprets the response to [`ClientOperation::cut`]. The positions are sorted by partition.
    ///
    /// # Errors
    /// The request has failed, and can be repeated.
    pub fn into_cut(self) -> Result<Vec<FeedPosition>, RequestError> {
        let CutOutput { storage_id, cursors } = decode_output(self.into_outcome()?.output)?;
        let position =
            |(partition, cursor)| FeedPosition::from_numbers(storage_id, partition, cursor);
        Ok(cursors.into_iter().map(position).collect())
    }

    /// Interprets the response to [`ClientOperation::fill`].
    ///
    /// # Errors
    /// The request has failed, and can be repeated.
    pub fn into_fill(self) -> Result<Fill, RequestError> {
        decode_output(self.into_outcome()?.output)
    }

    /// Interprets the response to [`ClientOperation::ask_journal`], as the type that its request
    /// names.
    ///
    /// # Errors
    /// The request has failed, and can be repeated.
    pub fn into_answer<T: Message + Default>(self) -> Result<T, RequestError> {
        decode_output(self.into_outcome()?.output)
    }

    /// Interprets the response to a watch. `None` means that its cursor has expired.
    ///
    /// # Errors
    /// The request has failed, and can be repeated.
    pub fn into_changes(self) -> Result<Option<Changes>, RequestError> {
        let outcome = self.into_outcome()?;
        if matches!(outcome.status, Status::Unapplied(_)) {
            return Ok(None);
        }
        decode_output(outcome.output).map(Some)
    }
}

impl Outcome {
    /// The response to a scan or a range read.
    pub(crate) fn into_page(self) -> ClientResponse {
        decode_output(self.output).map_or_else(
            ClientResponse::Failed,
            |PageOutput { page, storage_id, partition, hashed }| ClientResponse::Page {
                partition: PartitionId(hashed.unwrap_or(partition) as u16),
                rows: page
                    .rows
                    .into_iter()
                    .map(|found| (found.key, record_of(Ballot::ZERO, &found.row)))
                    .collect(),
                as_of_ms: 0,
                next: page.resume_after,
                replicas: self.replicas,
                position: Some(Box::new(FeedPosition::from_numbers(
                    storage_id,
                    partition,
                    page.cursor,
                ))),
            },
        )
    }
}

pub(crate) fn decode_output<T: Message + Default>(output: Bytes) -> Result<T, RequestError> {
    T::decode(output).map_err(|_| {
        RequestError::new(
            FailureKind::Indeterminate,
            "indeterminate: the leader's response is malformed",
        )
    })
}

pub(crate) fn entry_of(row: &Row) -> Entry {
    match row.extent {
        Some(extent) => {
            Entry::new(join_root(extent, &row.value), row.tag as u8 | ROOT_TAG, row.expires_at_ms)
        }
        None => Entry::new(row.value.clone(), row.tag as u8, row.expires_at_ms),
    }
}

pub(crate) fn row_of(entry: Entry) -> Row {
    let mut row = Row::new(entry.value);
    if entry.tag & ROOT_TAG != 0 {
        row.extent = take_extent(&mut row.value);
    }
    row.tag = (entry.tag & !ROOT_TAG).into();
    row.expires_at_ms = entry.expires_at_ms;
    row
}

/// A row as the record that a key without a journal would have.
pub(crate) fn record_of(ballot: Ballot, row: &Row) -> Record {
    Record::strong(
        ballot,
        &History::default(),
        Timestamp::from_bits(row.version),
        Some(&entry_of(row)),
    )
}

/// The keys with a prefix that come after a key, in either direction.
pub(crate) fn range_after(prefix: &Bytes, after: Option<&Bytes>, reverse: bool) -> Range {
    let mut range = Range::of_prefix(prefix.clone());
    range.reverse = reverse;
    if reverse {
        range.end = range.end.into_iter().chain(after.cloned()).min();
    } else if let Some(after) = after {
        range.start = range.start.max([after, &[0][..]].concat().into());
    }
    range
}
