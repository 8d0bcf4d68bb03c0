//! Statistics of all members. Callers share the results, so each one's rights are applied here.

mod health;
mod key_counts;

use std::sync::Arc;
use std::time::Duration;

use kvorum_control::ChangeErrorKind;
use kvorum_frontend::{Operation, Right};
use kvorum_monitor::{Diagnostics, HotKeys, Latencies, Stats};

use super::{Admin, AdminError};
use crate::api::Action;
use crate::report::{Content, Selection, Topic, merge_latencies, step_for};

pub(crate) use key_counts::KeyCounts;

impl Admin {
    /// Current figures, and their history over this window, which is capped at an hour.
    pub(crate) async fn stats(&self, history: Duration) -> Result<Stats, AdminError> {
        let node = self.authorize(Action::new("stats", Right::Monitor))?;
        let stats = node.monitor.stats(step_for(history)).await.ok_or_else(AdminError::stopping)?;
        let mut stats = Arc::unwrap_or_clone(stats);
        stats.history.retain(|point| point.age < history);
        Ok(stats)
    }

    /// The latency of requests and its causes, with a history as for [`Self::stats`].
    pub(crate) async fn latencies(
        &self,
        history: Duration,
        selection: Selection,
    ) -> Result<Latencies, AdminError> {
        let node = self.authorize(Action::new("latency", Right::Monitor))?;
        let names = Operation::ALL.map(Operation::name);
        if selection.operation.as_deref().is_some_and(|name| !names.contains(&name)) {
            let message = format!("there is no such operation; use {}", names.join(", "));
            return Err(AdminError::invalid(message));
        }
        let step = step_for(history);
        let topic = Topic::Latency { step, selection: selection.clone() };
        let gathered = node.monitor.gather(topic, Content::into_latency).await;
        let gathered = gathered.ok_or_else(AdminError::stopping)?;
        let mut latencies = merge_latencies(gathered, &selection, step);
        latencies.at_ms = self.unix_ms();
        latencies.history.retain(|point| point.age < history);
        Ok(latencies)
    }

    /// The hot keys, with the names of those that the client may read.
    pub(crate) async fn hot_keys(&self) -> Result<HotKeys, AdminError> {
        let node = self.authorize(Action::new("hotkeys", Right::Monitor))?;
        let hot = node.monitor.hot_keys().await.ok_or_else(AdminError::stopping)?;
        let (mut hot, principal) = (Arc::unwrap_or_clone(hot), self.principal.resolve_again());
        for key in &mut hot.keys {
            if !principal.may(Action::new("hotkeys", Right::Read).on_keyspace(&key.keyspace)) {
                (key.key, key.truncated) = (None, false);
            }
        }
        Ok(hot)
    }

    /// The diagnostics of all members, or of those with this name. Needs `admin`, because settings
    /// show the paths of files.
    pub(crate) async fn diagnostics(
        &self,
        only: Option<String>,
    ) -> Result<Diagnostics, AdminError> {
        let node = self.authorize(Action::new("diagnostics", Right::Admin))?;
        let found =
            node.monitor.diagnostics(only.clone()).await.ok_or_else(AdminError::stopping)?;
        match only {
            Some(name) if found.members.is_empty() => {
                let message = format!("there is no member `{name}`; see `kvctl status`");
                Err(AdminError::change(ChangeErrorKind::Missing, message))
            }
            _ => Ok(Arc::unwrap_or_clone(found)),
        }
    }
}
