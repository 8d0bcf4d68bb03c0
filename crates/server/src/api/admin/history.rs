//! Shows this node's copies of journals from other histories, and takes decisions about them.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{CopyState, JournalCopy, StoreError};
use kvorum_control::ChangeErrorKind;
use kvorum_frontend::Right;
use kvorum_journal::Range;
use kvorum_node::strong::history::{AbandonedRegister, HistoryChoice};
use kvorum_node::{FailureKind, RequestError};

use super::{Action, Admin, AdminError, NodeHandle, layout_of};
use crate::runtime::control_loop::ControlEvent;

/// The start of a range of registers.
pub(crate) struct Registers {
    pub(crate) found: Vec<(Bytes, AbandonedRegister)>,
    pub(crate) more: bool,
}

impl Admin {
    pub(crate) fn journal_copies(&self) -> Result<Arc<[JournalCopy]>, AdminError> {
        let node = self.authorize(Action::new("history.list", Right::Admin))?;
        Ok(Arc::clone(&node.snapshot.borrow().journal_copies))
    }

    pub(crate) async fn read_copy(&self, id: u64, range: &Range) -> Result<Registers, AdminError> {
        let node = self.authorize(Action::new("history.export", Right::Admin))?;
        let scan = AbandonedRegister::scan(id, readable_copy(node, id)?.partition, range);
        let unreadable = |error: StoreError| {
            let why = format!("{} cannot read copy {id:016x}: {error}", node.name);
            RequestError::new(FailureKind::DataLoss, why)
        };
        let page = node.ask(|reply| ControlEvent::Scan(scan, reply)).await?.map_err(unreadable)?;
        // It may have been dropped meanwhile, and must not look shorter than it was.
        readable_copy(node, id)?;
        let found = page.rows.iter().map(|(key, record)| AbandonedRegister::parse(key, record));
        let found = found.collect::<Result<_, _>>().map_err(unreadable)?;
        Ok(Registers { found, more: page.resume_after.is_some() })
    }

    pub(crate) async fn keep_history(
        &self,
        name: &str,
        keyspace: Option<&str>,
    ) -> Result<(), AdminError> {
        self.administer(Action::new("history.keep", Right::Admin), async |node| {
            let view = node.view();
            crate::api::keyspaces::check_has_started(&view)?;
            let layout = layout_of(&view)?;
            let mut members = layout.members().iter();
            let kept =
                members.find(|member| *member.name == *name && !layout.is_removed(member.id));
            let kept = kept.ok_or_else(|| missing(format!("no member is named {name:?}")))?;
            let mut storage_id = None;
            if let Some(keyspace) = keyspace {
                let found = view.catalog.by_name(keyspace);
                let found =
                    found.ok_or_else(|| missing(format!("no keyspace is named {keyspace:?}")))?;
                storage_id = view.catalog.storage_id(found.id);
            }
            let choice = HistoryChoice::Keep(kept.id, storage_id);
            node.ask(|reply| ControlEvent::ChooseHistory(choice, reply)).await
        })
        .await
    }

    pub(crate) async fn accept_loss(&self) -> Result<(), AdminError> {
        let event = |reply| ControlEvent::ChooseHistory(HistoryChoice::AcceptLoss, reply);
        self.administer(Action::new("history.accept_loss", Right::Admin), async |node| {
            node.ask(event).await
        })
        .await
    }

    pub(crate) async fn drop_copy(&self, id: u64) -> Result<(), AdminError> {
        let event = |reply| ControlEvent::ChooseHistory(HistoryChoice::Drop(id), reply);
        self.administer(Action::new("history.drop", Right::Admin), async |node| {
            node.ask(event).await
        })
        .await
    }
}

fn readable_copy(node: &NodeHandle, id: u64) -> Result<JournalCopy, AdminError> {
    let copies = Arc::clone(&node.snapshot.borrow().journal_copies);
    let is_aside = |state| matches!(state, CopyState::Abandoned | CopyState::Adopted);
    let copy = copies.iter().find(|copy| copy.id == id && is_aside(copy.state));
    let why = || format!("{} has no copy {id:016x}, or is still setting it aside", node.name);
    copy.cloned().ok_or_else(|| missing(why()))
}

fn missing(why: String) -> AdminError {
    AdminError::change(ChangeErrorKind::Missing, format!("{why}; see `kvctl history list`"))
}
