//! Serves, on the peer port, the calls that other nodes relay for their clients.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use kvorum_wire::MEMBER_HEADER;
use kvorum_wire::v1::admin_server::AdminServer;
use kvorum_wire::v1::maintenance_server::MaintenanceServer;
use kvorum_wire::v1::security_server::SecurityServer;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;

use super::{check_method, member_name, voucher};
use crate::frontend::grpc::admin::AdminService;
use crate::frontend::grpc::rules;
use crate::frontend::grpc::status::of_refusal;
use crate::frontend::peer::PeerService;
use crate::net::accept::ConnectionInfo;

/// The services, under the paths that they have on the client port.
pub(in crate::frontend) fn routes(peers: Arc<PeerService>) -> Router {
    let admin = AdminService(Arc::clone(&peers.node));
    let services = Routes::new(AdminServer::new(admin.clone()))
        .add_service(MaintenanceServer::new(admin.clone()))
        .add_service(SecurityServer::new(admin));
    services.into_axum_router().layer(middleware::from_fn_with_state(peers, guard))
}

async fn guard(State(peers): State<Arc<PeerService>>, request: Request, next: Next) -> Response {
    serve(&peers, request, next).await.unwrap_or_else(Status::into_http)
}

/// Fails if the relaying node is refused. A refusal of its client is a response of this member.
async fn serve(peers: &PeerService, mut request: Request, next: Next) -> Result<Response, Status> {
    let connection = request.extensions().get::<ConnectionInfo>();
    let remote = connection.expect("every call arrives on a `Connection`").remote.clone();
    let metadata = MetadataMap::from_headers(request.headers().clone());
    // A voucher proves nothing by itself, so it is read only after its sender has been admitted.
    let (_, watcher) = peers.admit_member(remote.clone(), &metadata, "a relayed call")?;

    let incomplete = || Status::invalid_argument("the relayed call lacks its member or its client");
    let voucher = voucher::decode(&metadata).ok_or_else(incomplete)?;
    let member = request.headers().get(MEMBER_HEADER).cloned().ok_or_else(incomplete)?;
    let node = &peers.node;
    if member_name(&member)? != node.name {
        return Err(Status::failed_precondition(format!("{} has its peer address", node.name)));
    }
    let path = request.uri().path();
    check_method(path)?;
    let action = rules::required_action(path).expect("every relayed method has a rule");

    let mut response = match node.gate.admit_relayed(&voucher, remote.address(), action) {
        Ok(principal) => {
            request.extensions_mut().insert(principal);
            next.run(request).await
        }
        Err(refusal) => of_refusal(refusal).into_http(),
    };
    response.headers_mut().insert(MEMBER_HEADER, member);
    Ok(response.map(|body| {
        axum::body::Body::new(body.map_frame::<_, Bytes>(move |frame| {
            let _lives_with_the_call = &watcher;
            frame
        }))
    }))
}
