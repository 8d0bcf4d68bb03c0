//! Chooses the journals of a new keyspace with placement `range`, and reports on its ranges.

mod moves;
mod sizes;

use std::collections::BTreeSet;
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kvorum_cluster::{MAX_RANGE_JOURNALS, View, ViewMember};
use kvorum_control::ChangeErrorKind;
use kvorum_frontend::Right;
use kvorum_journal::{Range, RangeMap, RangeReport};
use kvorum_node::FailureKind;
use kvorum_ring::{PartitionId, Placement};
use kvorum_split::{Move, Survey};
use tokio::time::{Instant, timeout_at};

use super::{Action, Admin, AdminError, layout_of};
use crate::api::data;
use crate::api::ranges::Journals;

pub(crate) use moves::{Goal, MoveRequest};
pub(crate) use sizes::RangeSizes;

pub(crate) struct RangeListing {
    pub(crate) ranges: Vec<RangeStatus>,
    pub(crate) moves: Vec<Move>,
}

/// A range, and what is known about it. `admin.proto` describes the fields.
pub(crate) struct RangeStatus {
    pub(crate) range: Range,
    pub(crate) partition: u32,
    pub(crate) is_automatic: bool,
    pub(crate) leader: Option<String>,
    pub(crate) keys: Option<u64>,
    pub(crate) bytes: Option<u64>,
    pub(crate) calls_per_second: Option<u64>,
    /// Set if `keys` and `bytes` rest on an earlier measurement.
    pub(crate) size_age: Option<Duration>,
}

impl Admin {
    /// Whether the client may see the boundaries of a keyspace's ranges. They are the names of
    /// keys, or their beginnings, so every response that has some must ask this.
    pub(crate) fn may_see_boundaries(&self, keyspace: &str) -> bool {
        self.principal.resolve_again().may(boundaries_of(keyspace))
    }

    /// Authorises telling the client which partition has a key. With placement `range`, a binary
    /// search with such questions would spell out the boundaries.
    pub(crate) fn authorize_locating(&self, keyspace: &str) -> Result<(), AdminError> {
        if let Placement::Range(_) = self.placement(keyspace) {
            self.authorize(boundaries_of(keyspace))?;
        }
        Ok(())
    }

    /// The ranges of a keyspace, if it exists and has placement `range`.
    pub(crate) fn range_map(&self, name: &str) -> Option<Arc<RangeMap>> {
        let catalog = &self.view().catalog;
        catalog.ranges(catalog.by_name(name)?.id).cloned()
    }

    /// Why a move of a keyspace waits, if it does.
    pub(crate) fn obstacle_of(&self, name: &str, running: &Move) -> Option<String> {
        let view = self.view();
        running.obstacle(&view, view.catalog.by_name(name)?.id)
    }

    /// Gives each range a journal of its own. If there are too few, they take turns.
    /// Each boundary must be a valid key.
    pub(crate) fn new_range_map(&self, name: &str, boundaries: BTreeSet<Bytes>) -> Arc<RangeMap> {
        let count = MAX_RANGE_JOURNALS.min(boundaries.len() + 1);
        let partitions = self.view().least_used_partitions(name, count);
        let journals = partitions.iter().map(|partition| u32::from(partition.0)).cycle();
        let starts = iter::once(Bytes::new()).chain(boundaries);
        let ranges = RangeMap::new(starts.zip(journals).collect());
        Arc::new(ranges.expect("the boundaries are valid keys in ascending order"))
    }

    /// The ranges of a keyspace in order. A journal that does not respond only lacks its figures.
    /// Where a journal has several, up to `read_bytes` of each are read to find their sizes.
    /// Larger ones are measured in the background, for later calls.
    pub(crate) async fn ranges(
        &self,
        name: &str,
        read_bytes: u64,
        timeout: Duration,
    ) -> Result<RangeListing, AdminError> {
        let deadline = Instant::now() + timeout;
        let view = self.authorize(Action::new("keyspace.ranges", Right::Monitor))?.view();
        let journals = journals_of(&view, name)?;
        let survey = journals.survey(true, timeout / 2).await;
        let described = survey.ranges.journals().into_iter();
        let described = described
            .map(|journal| describe(&view, &journals, &survey, journal, read_bytes, deadline));
        let mut ranges = Vec::new();
        for mut statuses in join_all(described).await {
            let report = statuses.first().and_then(|first| survey.reports.get(&first.partition));
            if let Some(report) = report {
                assign_earlier_sizes(&mut statuses, &self.node.range_sizes, &journals);
                assign_rest(&mut statuses, report);
            }
            ranges.append(&mut statuses);
        }
        ranges.sort_by(|left, right| left.range.start.cmp(&right.range.start));
        Ok(RangeListing { ranges, moves: survey.moves().collect() })
    }
}

fn boundaries_of(keyspace: &str) -> Action<'_> {
    Action::new("keyspace.ranges", Right::Read).on_keyspace(keyspace)
}

fn journals_of(view: &View, name: &str) -> Result<Journals, AdminError> {
    // Before the bootstrap, a node cannot know whether the keyspace exists.
    layout_of(view)?;
    let keyspace = data::keyspace(view, name).map_err(|error| match error.kind {
        FailureKind::Invalid => AdminError::change(ChangeErrorKind::Missing, error.message),
        _ => error.into(),
    })?;
    Journals::of(view, keyspace.id).ok_or_else(|| {
        AdminError::invalid(format!(
            "keyspace `{}` has placement `{}`, and only placement `range` has ranges; see `kvctl \
             keyspace convert --help`",
            keyspace.name,
            view.catalog.placement(keyspace.id)
        ))
    })
}

/// The ranges of one journal. It knows only its totals, so all ranges but one have to be read.
async fn describe(
    view: &View,
    journals: &Journals,
    survey: &Survey,
    journal: u32,
    read_bytes: u64,
    deadline: Instant,
) -> Vec<RangeStatus> {
    let report = survey.reports.get(&journal);
    let ranges = survey.ranges_of(journal);
    let mut statuses: Vec<RangeStatus> = Vec::new();
    for (index, range) in ranges.iter().enumerate() {
        let is_rest =
            index + 1 == ranges.len() && statuses.iter().all(|status| status.keys.is_some());
        let mut keys = None;
        let mut bytes = None;
        if report.is_some() && !is_rest {
            let sizes = journals.measure(journal, range, read_bytes);
            if let Ok(Some(sizes)) = timeout_at(deadline, sizes).await
                && sizes.resume_after.is_none()
            {
                keys = Some(sizes.buckets.iter().map(|bucket| bucket.keys).sum());
                bytes = Some(sizes.buckets.iter().map(|bucket| bucket.bytes).sum());
            }
        }
        let calls_per_second = report.map(|report| {
            let calls = report.samples.iter().filter_map(|sample| sample.keys.first());
            let owned = calls.filter(|key| survey.ranges.owner(key) == journal);
            let within = owned.clone().filter(|key| range.contains(key)).count() as u64;
            report.calls_per_second * within / (owned.count() as u64).max(1)
        });
        statuses.push(RangeStatus {
            range: range.clone(),
            partition: journal,
            is_automatic: !range.start.is_empty()
                && !view.catalog.is_pinned(journals.keyspace, &range.start),
            leader: preferred_leader(view, PartitionId(journal as u16)),
            keys,
            bytes,
            calls_per_second,
            size_age: None,
        });
    }
    statuses
}

/// Fills in the ranges of a journal that were too large to read, except for the last of them.
fn assign_earlier_sizes(statuses: &mut [RangeStatus], sizes: &RangeSizes, journals: &Journals) {
    let mut unmeasured: Vec<_> =
        statuses.iter_mut().filter(|status| status.keys.is_none()).collect();
    unmeasured.pop();
    for status in unmeasured {
        if let Some(size) = sizes.get(journals, status.partition, &status.range) {
            status.keys = Some(size.keys);
            status.bytes = Some(size.bytes);
            status.size_age = Some(size.measured_at.elapsed());
        }
    }
}

/// If only one range of a journal is not measured, it has the rest of the totals.
fn assign_rest(statuses: &mut [RangeStatus], report: &RangeReport) {
    let measured_keys: u64 = statuses.iter().filter_map(|status| status.keys).sum();
    let measured_bytes: u64 = statuses.iter().filter_map(|status| status.bytes).sum();
    let oldest = statuses.iter().filter_map(|status| status.size_age).max();
    let mut unmeasured = statuses.iter_mut().filter(|status| status.keys.is_none());
    if let (Some(only), None) = (unmeasured.next(), unmeasured.next()) {
        only.keys = Some(report.keys.saturating_sub(measured_keys));
        only.bytes = report.bytes.map(|all| all.saturating_sub(measured_bytes));
        only.size_age = oldest;
    }
}

fn preferred_leader(view: &View, partition: PartitionId) -> Option<String> {
    let layout = view.layout.as_ref()?;
    for index in layout.holders(partition) {
        let member = &layout.members()[usize::from(index)];
        if view.members.get(&member.id).is_some_and(ViewMember::is_usable) {
            return Some(member.name.to_string());
        }
    }
    None
}
