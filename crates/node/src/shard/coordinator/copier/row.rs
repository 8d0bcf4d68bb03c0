//! Has the new leader commit one value of a strong keyspace. Its pages, if it has any, go first: a
//! part at a time, and under the same id, so that a repeated copy does no harm.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::Conversion;
use kvorum_journal::{Extent, Page, Row};
use kvorum_record::{NodeId, StoredKey};
use kvorum_ring::PartitionId;

use super::{RETRY_DELAY, TIMEOUT, command, is_current, is_outdated, outcome};
use crate::shard::context::{Context, NoResponse};
use crate::shard::coordinator::{ChildResult, Coordinator, Env};
use crate::shard::operation::InFlight;
use crate::strong::journal::{Action, PageOutput, PageRequest, decode_output, range_after};
use crate::strong::{KeyCommand, Staging};
use crate::{Body, Op};

#[derive(Debug)]
pub(super) struct RowCopy {
    op: Op,
    parent: Op,
    conversion: Conversion,
    source: PartitionId,
    key: StoredKey,
    row: Row,
    /// The pages that the new leader has, and those that it gets next.
    staging: Staging,
    /// The key after which the source has more pages.
    unread: Option<Bytes>,
    /// When it repeats its step, under a new id, so that a late response is ignored.
    retry_at: Duration,
}

impl RowCopy {
    pub(super) fn new(
        parent: Op,
        conversion: Conversion,
        source: PartitionId,
        key: StoredKey,
        row: Row,
    ) -> Self {
        let staged = Extent::new(row.extent.map_or(0, Extent::id), 0);
        let staging = Staging { staged, ..Staging::default() };
        let unread = row.extent.filter(|extent| extent.count > 0).map(|_| Bytes::new());
        Self {
            op: Op::UNNAMED,
            parent,
            conversion,
            source,
            key,
            row,
            staging,
            unread,
            retry_at: Duration::MAX,
        }
    }

    fn send(&mut self, env: &mut Env<'_>) {
        let keyspace = self.conversion.keyspace;
        let goes_on =
            is_current(env.cx, &self.conversion) && !is_outdated(env.cx, &self.conversion);
        let Some(source_id) = env.cx.view().catalog.storage_id(keyspace).filter(|_| goes_on) else {
            return self.end(env);
        };
        let to_target = |action| KeyCommand {
            key: self.key.key(),
            ..KeyCommand::on_partition(self.key.keyspace(), self.key.partition(), action)
        };
        let next = if !self.staging.pages.is_empty() {
            to_target(Action::Stage(self.staging.clone()))
        } else if let Some(after) = &self.unread {
            let prefix = Bytes::copy_from_slice(&self.staging.staged.id().to_be_bytes());
            let mut range = range_after(&prefix, Some(after), false);
            range.of_pages = true;
            let read = Action::Page(PageRequest { range, ..PageRequest::default() });
            KeyCommand::on_partition(source_id, self.source, read)
        } else if self.row.extent.is_none_or(|extent| extent == self.staging.staged) {
            to_target(Action::Copy(self.row.clone()))
        } else {
            // Only expiry frees pages in a frozen keyspace.
            env.state.converted.has_failed |= self.row.expires_at_ms.is_none();
            return self.end(env);
        };
        command(env.cx, self.op, keyspace, next);
        self.retry_after(env.cx, 2 * TIMEOUT);
    }

    fn retry_after(&mut self, cx: &mut Context, delay: Duration) {
        self.retry_at = cx.now().elapsed.saturating_add(delay);
        cx.wake_at(self.retry_at, self.op);
    }

    fn end(&self, env: &mut Env<'_>) {
        env.notify(self.parent, ChildResult::Copied);
        env.cx.end();
    }
}

impl InFlight<Coordinator> for RowCopy {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.send(env);
    }

    fn is_background(&self) -> bool {
        true
    }

    fn on_response(&mut self, env: &mut Env<'_>, _: NodeId, response: Body) {
        let Some(outcome) = outcome(response).filter(|_| is_current(env.cx, &self.conversion))
        else {
            return self.retry_after(env.cx, RETRY_DELAY);
        };
        let Staging { staged, pages, .. } = &mut self.staging;
        if !pages.is_empty() {
            staged.count += pages.len() as u32;
            env.state.converted.bytes += pages.drain(..).map(|page| page.len() as u64).sum::<u64>();
        } else if self.unread.is_none() {
            return self.end(env);
        } else if let Ok(PageOutput { page: Page { rows, resume_after, .. }, .. }) =
            decode_output(outcome.output)
        {
            pages.extend(rows.into_iter().map(|found| found.row.value));
            self.unread = resume_after;
        }
        env.cx.restart();
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.retry_after(env.cx, RETRY_DELAY);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if self.retry_at <= env.cx.now().elapsed {
            env.cx.restart();
        } else {
            env.cx.wake_at(self.retry_at, self.op);
        }
    }
}
