//! Keyspace requests and responses in protobuf.

use kvorum_node::{DEFAULT_PAIR_BYTES, Keyspace, KeyspaceChange, View};
use kvorum_ring::Replication;
use kvorum_wire::internal::v1;
use tonic::{Request, Response, Status};

use super::{AdminService, timeout};
use crate::api::admin::{Admin, AdminError};
use crate::codec::catalog::{
    BadCatalog, alteration_from_wire, creation_from_wire, keyspace_to_wire,
};

#[tonic::async_trait]
impl v1::keyspaces_server::Keyspaces for AdminService {
    async fn truncate_keyspaces(
        &self,
        request: Request<v1::TruncateKeyspacesRequest>,
    ) -> Result<Response<v1::TruncateKeyspacesResponse>, Status> {
        let admin = self.admin(&request);
        let v1::TruncateKeyspacesRequest { names, timeout_ms } = request.into_inner();
        let names = names.into_iter().map(Into::into).collect();
        let unconfirmed = admin.truncate_keyspaces(names, timeout(timeout_ms)).await?;
        Ok(Response::new(v1::TruncateKeyspacesResponse { unconfirmed }))
    }
}

pub(super) fn list(admin: &Admin) -> v1::ListKeyspacesResponse {
    let view = &*admin.view();
    let keyspaces = admin.keyspaces(view).map(|it| to_wire(view, it)).collect();
    v1::ListKeyspacesResponse { keyspaces, version: view.catalog.version() }
}

pub(super) async fn create(
    admin: &Admin,
    request: v1::CreateKeyspaceRequest,
) -> Result<v1::Keyspace, AdminError> {
    let keyspace = request.keyspace.unwrap_or_default();
    if !keyspace.replication.is_empty() {
        let replication = keyspace.replication.parse::<Replication>();
        admin.check_replication(&replication.map_err(|it| AdminError::invalid(it.to_string()))?)?;
    }
    apply(admin, creation_from_wire(keyspace)?, request.timeout_ms).await
}

pub(super) async fn alter(
    admin: &Admin,
    request: v1::AlterKeyspaceRequest,
) -> Result<v1::Keyspace, AdminError> {
    if request.fields.is_empty() {
        let message = "there is nothing to alter: specify at least one field";
        return Err(AdminError::invalid(message));
    }
    let change = alteration_from_wire(request.keyspace.unwrap_or_default(), &request.fields)?;
    apply(admin, change, request.timeout_ms).await
}

pub(super) async fn apply(
    admin: &Admin,
    change: KeyspaceChange,
    timeout_ms: u32,
) -> Result<v1::Keyspace, AdminError> {
    let keyspace = admin.change_keyspace(change, timeout(timeout_ms)).await?;
    Ok(to_wire(&admin.view(), &keyspace))
}

fn to_wire(view: &View, keyspace: &Keyspace) -> v1::Keyspace {
    let replication =
        view.layout.as_ref().map(|layout| layout.replication().to_string()).unwrap_or_default();
    let max_pair_bytes = view.catalog.pair_bytes(keyspace.id);
    let cluster = view.layout.as_ref().map_or(DEFAULT_PAIR_BYTES, |layout| layout.pair_bytes());
    let effective_max_pair_bytes = max_pair_bytes.unwrap_or(cluster);
    v1::Keyspace {
        replication,
        max_pair_bytes,
        effective_max_pair_bytes,
        ..keyspace_to_wire(&view.catalog, keyspace)
    }
}

impl From<BadCatalog> for AdminError {
    fn from(bad: BadCatalog) -> Self {
        Self::invalid(bad.to_string())
    }
}
