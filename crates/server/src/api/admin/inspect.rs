//! Diagnostics for one key. These run on a shard thread, like data requests.

use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Agreement, Mode, PurgeWait, purge_waits};
use kvorum_frontend::{ApiRequest, Feed, Refusal, RequestKind, Right};
use kvorum_journal::Event;
use kvorum_node::{ClientOperation, ClientResponse, Explanation, FailureKind, RequestError};
use kvorum_record::merge;
use kvorum_ring::PartitionId;

use super::{Action, Admin, AdminError, StatusReport, layout_of};
use crate::api::data::{self};
use crate::api::request::resolve;
use crate::api::watch::removal;
use crate::runtime::control_loop::{ControlEvent, RepairChange};
use crate::runtime::mailbox::Traced;
use crate::runtime::shard_loop;

/// What is known about the time of a key's tombstones.
#[derive(Debug)]
pub(crate) enum Removal {
    /// Each tombstone has the time of its delete, if there are any.
    AsStored,
    /// They come from a journal, which still has the delete.
    Found(Event),
    /// They come from a journal, and tell only by when the key was deleted.
    Unknown,
}

impl Admin {
    /// Collects every replica's record of a key and the hints for it, and reports when its
    /// partition was last found in sync with each replica. Also returns the keyspace's mode.
    pub(crate) async fn explain(
        &self,
        keyspace: String,
        key: Bytes,
        timeout: Duration,
    ) -> Result<(Explanation, Vec<Agreement>, Mode), AdminError> {
        let view = self.authorize(Action::new("why", Right::Read).on_keyspace(&keyspace))?.view();
        layout_of(&view)?;
        let found = data::keyspace(&view, &keyspace)?;
        let partition = view.partition_in(found.id, &key).expect("the view has a layout");
        let mode = found.mode;
        let deadline = data::now().saturating_add(timeout);
        if let Some(id) = view.catalog.storage_id(found.id)
            && view.catalog.has_journals(id)
        {
            // Rows lag behind their journal. Without a quorum, they are shown as they are.
            let _ =
                data::call_internal(found.id, timeout / 4, ClientOperation::flush(id, partition))
                    .await;
        }
        let request = ApiRequest::new(keyspace, timeout, ClientOperation::Why { key });
        let mut principal = self.principal.clone();
        let reply = data::call(&mut principal, RequestKind::Get, data::Counted::No, |_| {
            Ok((request, deadline))
        });
        let reply = reply.await.map_err(|_| AdminError::stopping())?.reply;
        let explanation = match (reply.response, reply.refusal) {
            (ClientResponse::Why(explanation), _) => explanation,
            (ClientResponse::Failed(RequestError { message, .. }), Some(kind)) => {
                return Err(Refusal { kind, message }.into());
            }
            (ClientResponse::Failed(failure), None) => return Err(failure.into()),
            _ => {
                return Err(AdminError::Internal(
                    "the response does not match the request".to_owned(),
                ));
            }
        };
        let change = RepairChange::default();
        let repair = self.node.ask(|reply| ControlEvent::Repair { change, reply }).await?;
        let mut agreements = repair.agreements;
        agreements.retain(|agreement| agreement.partition == partition);
        Ok((explanation, agreements, mode))
    }

    /// Looks for the delete of a key that [`Self::explain`] has found to have tombstones.
    pub(crate) async fn removal(
        &self,
        keyspace: &str,
        key: Bytes,
        explanation: &Explanation,
        timeout: Duration,
    ) -> Result<Removal, AdminError> {
        let view = self.authorize(Action::new("why", Right::Read).on_keyspace(keyspace))?.view();
        let records = explanation.replicas.iter().filter_map(|it| it.held.as_ref().ok()?.as_ref());
        let tombstones = records.filter(|record| record.has_tombstone());
        let Some(newest) = tombstones.map(kvorum_record::Record::version).max() else {
            return Ok(Removal::AsStored);
        };
        let found = data::keyspace(&view, keyspace)?;
        let storage_id = view.catalog.storage_id(found.id);
        let storage_id = storage_id.filter(|id| view.catalog.has_journals(*id));
        let Some((storage_id, partition)) = storage_id.zip(view.partition_in(found.id, &key))
        else {
            return Ok(Removal::AsStored);
        };
        let search = removal::find(Feed { keyspace: found.id, storage_id, partition }, key, newest);
        let event = tokio::time::timeout(timeout, search).await.ok().flatten();
        Ok(event.map_or(Removal::Unknown, Removal::Found))
    }

    /// What the purge of a key's tombstone or expired value waits for.
    pub(crate) async fn purge_waits(
        &self,
        partition: PartitionId,
        explanation: &Explanation,
    ) -> Result<Vec<PurgeWait>, AdminError> {
        let StatusReport { snapshot, unix_ms, .. } = self.node.status().await?;
        let records = explanation.replicas.iter().filter_map(|it| it.held.as_ref().ok()?.as_ref());
        let merged = records.cloned().fold(None, |merged, record| merge(merged, Some(record)));
        Ok(merged.zip(snapshot.gc).map_or_else(Vec::new, |(record, gc)| {
            purge_waits(&record, partition, &snapshot.view, &gc, unix_ms)
        }))
    }

    /// Executes a request and records its steps.
    pub(crate) async fn trace(&self, request: ApiRequest) -> Result<Traced, AdminError> {
        let observer = self.principal.resolve_again().admit(&request, self.node.clock.now())?;
        let report = |response: &ClientResponse| {
            observer.iter().for_each(|observer| observer.on_reply(response));
        };
        let request = resolve(request, &self.view());
        let request =
            request.inspect_err(|failure| report(&ClientResponse::Failed(failure.clone())))?;
        let is_write = request.operation.is_write();
        let traced = shard_loop::with(|shard| shard.trace(request)).await;
        let traced = traced.unwrap_or_else(|_| {
            let kind = if is_write { FailureKind::Indeterminate } else { FailureKind::Rejected };
            let response = ClientResponse::Failed(RequestError::new(kind, "the node has stopped"));
            Traced { response, steps: Vec::new() }
        });
        report(&traced.response);
        Ok(traced)
    }
}
