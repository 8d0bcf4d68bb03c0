//! What a visitor of the console may see. Its rights apply as in every protocol. In addition, a
//! visitor without credentials sees keys and values only with `--console data`, because the HTTP
//! port is often open to more hosts than the client port.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_config::ConsoleMode;
use kvorum_frontend::{ApiRequest, Refusal, RefusalKind, RequestKind, Right};
use kvorum_node::{ClientOperation, ClientResponse, RequestError, request};
use kvorum_record::Record;
use kvorum_ring::Placement;

use super::{Admin, AdminError, NodeHandle};
use crate::api::data::{self};
use crate::api::{Action, Method, Principal};
use crate::runtime::mailbox::Traced;

/// One visitor's read-only access to a node.
pub(crate) struct Viewer {
    admin: Admin,
    mode: ConsoleMode,
}

/// Access to the keys and values of one keyspace. Its requests must run on a shard thread, and each
/// is authorised, charged and audited like any other.
pub(crate) struct Reader {
    admin: Admin,
    keyspace: String,
}

/// A page of the keys of one partition.
pub(crate) struct KeyPage {
    /// Each key with the tag of its type.
    pub(crate) keys: Vec<(Bytes, u8)>,
    /// The key after which to continue; `None` at the end of the partition.
    pub(crate) next: Option<Bytes>,
}

impl Viewer {
    /// Learning one's own identity and rights.
    pub(crate) const IDENTIFY: Action<'static> = Action::new("whoami", Right::Connect);
    /// Seeing the state of the cluster.
    pub(crate) const MONITOR: Action<'static> = Action::new("console", Right::Monitor);
    /// Arriving for a [`Reader`], which checks the right on the keyspace.
    pub(crate) const BROWSE: Action<'static> = Action::new("console", Right::Connect);

    pub(crate) fn new(node: Arc<NodeHandle>, principal: Principal, mode: ConsoleMode) -> Self {
        Self { admin: Admin::new(node, principal), mode }
    }

    /// For the state of the cluster. Key names must be checked with [`Self::may_read`].
    pub(crate) fn admin(&self) -> &Admin {
        &self.admin
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.admin.principal
    }

    pub(crate) fn may_monitor(&self) -> bool {
        self.principal().may(Self::MONITOR)
    }

    pub(crate) fn may_read(&self, keyspace: &str) -> bool {
        self.sees_data() && self.principal().may(read(keyspace))
    }

    pub(crate) fn reader(&self, keyspace: &str) -> Result<Reader, AdminError> {
        let (principal, action) = (self.principal(), read(keyspace));
        principal.authorize(action)?;
        if !self.sees_data() {
            let message = "permission denied: the console shows keys and values only with a \
                           token; log in, or start the node with --console data";
            let refusal = Refusal { kind: RefusalKind::PermissionDenied, message: message.into() };
            principal.gate().observer.refused(principal.caller(), action.shown(), &refusal);
            return Err(refusal.into());
        }
        let keyspace = data::keyspace(&self.admin.view(), keyspace)?.name.to_string();
        Ok(Reader { admin: self.admin.clone(), keyspace })
    }

    fn sees_data(&self) -> bool {
        self.mode == ConsoleMode::Data || self.principal().method() != Method::Anonymous
    }
}

impl Reader {
    pub(crate) fn admin(&self) -> &Admin {
        &self.admin
    }

    pub(crate) fn keyspace(&self) -> &str {
        &self.keyspace
    }

    /// Returns a key's record, and the time at which its expiry is evaluated.
    pub(crate) async fn get(
        &self,
        key: Bytes,
        timeout: Duration,
    ) -> Result<(Option<Record>, u64), AdminError> {
        match self.call(RequestKind::Get, get(key), timeout).await? {
            ClientResponse::Value { record, as_of_ms, .. } => Ok((record, as_of_ms)),
            _ => Err(mismatch()),
        }
    }

    /// Reads a page of the keys that `placement` puts in a partition.
    pub(crate) async fn scan(
        &self,
        placement: Placement,
        page: request::Scan,
        timeout: Duration,
    ) -> Result<KeyPage, AdminError> {
        match self
            .call(RequestKind::Scan, kvorum_frontend::scan_in(placement, page), timeout)
            .await?
        {
            ClientResponse::Page { rows, next, .. } => {
                let keys = rows.into_iter().map(|(key, record)| (key, record.tag())).collect();
                Ok(KeyPage { keys, next })
            }
            _ => Err(mismatch()),
        }
    }

    /// Reads a key, and records the steps.
    pub(crate) async fn trace(&self, key: Bytes, timeout: Duration) -> Result<Traced, AdminError> {
        self.admin.trace(ApiRequest::new(self.keyspace.clone(), timeout, get(key))).await
    }

    pub(super) async fn call(
        &self,
        kind: RequestKind,
        operation: ClientOperation,
        timeout: Duration,
    ) -> Result<ClientResponse, AdminError> {
        let request = ApiRequest::new(self.keyspace.clone(), timeout, operation);
        let reply =
            data::call(&mut self.admin.principal.clone(), kind, data::Counted::No, |turn| {
                Ok((request, turn.now().saturating_add(timeout)))
            });
        let reply = reply.await.map_err(|_| AdminError::stopping())?.reply;
        match (reply.response, reply.refusal) {
            (ClientResponse::Failed(RequestError { message, .. }), Some(kind)) => {
                Err(Refusal { kind, message }.into())
            }
            (ClientResponse::Failed(failure), None) => Err(failure.into()),
            (response, _) => Ok(response),
        }
    }
}

fn read(keyspace: &str) -> Action<'_> {
    Action::new("console.read", Right::Read).on_keyspace(keyspace)
}

fn get(key: Bytes) -> ClientOperation {
    ClientOperation::Get { key, level: None, consistency: None }
}

fn mismatch() -> AdminError {
    AdminError::Internal("the response does not match the request".to_owned())
}
