//! What each gRPC method requires, checked before its request is read. A method without a rule is
//! never served.
//!
//! The rules are a first barrier. The API authorises each action again, and it alone knows the
//! rights that depend on the request, such as those on a keyspace.

use std::sync::Arc;

use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Operation, Outcome, Right};
use kvorum_wire::OUTCOME_HEADER;
use tonic::codegen::http;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::status::of_refusal;
use crate::api::{Action, Gate, Principal, data};
use crate::frontend::credentials::{self, AUTHORIZATION};
use crate::net::accept::ConnectionInfo;

#[derive(Clone, Copy, Debug)]
enum Rule {
    /// Served to everyone, with or without TLS. Credentials are ignored.
    Public,
    Requires(Action<'static>),
}

fn rule(path: &str) -> Option<Rule> {
    use Right::{Admin, Connect, Monitor};
    let (name, right) = match path {
        "/grpc.health.v1.Health/Check"
        | "/grpc.health.v1.Health/Watch"
        | "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
        | "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo" => {
            return Some(Rule::Public);
        }

        // The right depends on the request.
        "/kvorum.v1.Kv/Get" | "/kvorum.v1.Kv/BatchGet" => ("get", Connect),
        "/kvorum.v1.Kv/Put" | "/kvorum.v1.Kv/BatchPut" => ("put", Connect),
        "/kvorum.v1.Kv/Delete" => ("delete", Connect),
        "/kvorum.v1.Kv/Scan" | "/kvorum.v1.Kv/Range" => ("scan", Connect),
        "/kvorum.v1.Kv/Session" => return Some(Rule::Requires(data::SESSION)),
        "/kvorum.v1.Strong/CompareAndSet" => ("cas", Connect),
        "/kvorum.v1.Strong/Increment" => ("increment", Connect),
        "/kvorum.v1.Strong/Transact" => ("transact", Connect),
        "/kvorum.v1.Strong/Watch" => ("watch", Connect),
        "/kvorum.v1.Admin/Why" => ("why", Connect),
        "/kvorum.v1.Admin/CreateKeyspace" => ("keyspace.create", Connect),
        "/kvorum.v1.Admin/AlterKeyspace" => ("keyspace.alter", Connect),
        "/kvorum.v1.Admin/DropKeyspace" => ("keyspace.drop", Connect),
        "/kvorum.v1.Keyspaces/MoveRange" => ("keyspace.split", Connect),
        "/kvorum.v1.Keyspaces/CancelMoves" => ("keyspace.cancel", Connect),
        "/kvorum.v1.Keyspaces/UnpinBoundaries" => ("keyspace.unpin", Connect),
        "/kvorum.v1.Keyspaces/TruncateKeyspaces" => ("keyspace.truncate", Connect),
        "/kvorum.v1.Maintenance/Trace" => ("trace", Connect),
        "/kvorum.v1.Maintenance/Repair" => ("repair", Connect),
        "/kvorum.v1.Cluster/ChangeNodes" => ("layout.change", Connect),

        // Every client needs these.
        "/kvorum.v1.Admin/Topology" => ("topology", Connect),
        "/kvorum.v1.Admin/Ring" => ("ring", Connect),
        "/kvorum.v1.Admin/ListKeyspaces" => ("keyspace.list", Connect),

        "/kvorum.v1.Admin/Status" => ("status", Monitor),
        "/kvorum.v1.Admin/WatchStatus" => ("status.watch", Monitor),
        "/kvorum.v1.Admin/Hints" => ("hints", Monitor),
        "/kvorum.v1.Keyspaces/ListRanges" => ("keyspace.ranges", Monitor),
        "/kvorum.v1.Cluster/ShowCluster" => ("cluster.show", Monitor),
        "/kvorum.v1.Cluster/ShowLayout" => ("layout.show", Monitor),
        "/kvorum.v1.Cluster/ShowHealth" => ("health", Monitor),
        "/kvorum.v1.Cluster/CheckStop" => ("node.ok_to_stop", Monitor),
        "/kvorum.v1.Monitor/Stats" => ("stats", Monitor),
        "/kvorum.v1.Monitor/HotKeys" => ("hotkeys", Monitor),
        "/kvorum.v1.Monitor/Latency" => ("latency", Monitor),
        "/kvorum.v1.Monitor/BigKeys" => ("bigkeys", Monitor),
        "/kvorum.v1.Monitor/Clients" => ("clients", Monitor),
        "/kvorum.v1.Monitor/Disk" => ("disk", Monitor),

        "/kvorum.v1.Cluster/RecoverCluster" => ("cluster.recover", Admin),
        "/kvorum.v1.Cluster/HoldUpgrade" => ("upgrade.hold", Admin),
        "/kvorum.v1.Cluster/FinishUpgrade" => ("upgrade.finish", Admin),
        "/kvorum.v1.Keyspaces/ConvertKeyspace" => ("keyspace.convert", Admin),
        "/kvorum.v1.Keyspaces/ReplicateKeyspace" => ("keyspace.replicate", Admin),
        "/kvorum.v1.Maintenance/Verify" => ("verify", Admin),
        "/kvorum.v1.Maintenance/Compact" => ("compact", Admin),
        "/kvorum.v1.Maintenance/ListCopies" => ("history.list", Admin),
        "/kvorum.v1.Maintenance/ReadCopy" => ("history.export", Admin),
        "/kvorum.v1.Maintenance/ChooseHistory" => ("history.choose", Admin),
        "/kvorum.v1.Monitor/Diagnostics" => ("diagnostics", Admin),

        "/kvorum.v1.Security/WhoAmI" => ("whoami", Connect),
        "/kvorum.v1.Security/Status" => ("security.status", Monitor),
        "/kvorum.v1.Security/ListUsers" => ("user.list", Admin),
        "/kvorum.v1.Security/ShowUser" => ("user.show", Admin),
        "/kvorum.v1.Security/CreateUser" => ("user.create", Admin),
        "/kvorum.v1.Security/DropUser" => ("user.drop", Admin),
        "/kvorum.v1.Security/GrantRights" => ("user.grant", Admin),
        "/kvorum.v1.Security/RevokeRights" => ("user.revoke", Admin),
        "/kvorum.v1.Security/SetLimits" => ("user.limit", Admin),
        "/kvorum.v1.Security/CreateToken" => ("token.create", Admin),
        "/kvorum.v1.Security/RevokeToken" => ("token.revoke", Admin),
        "/kvorum.v1.Security/SetAudit" | "/kvorum.v1.Security/AuditWrites" => {
            ("security.audit", Admin)
        }
        "/kvorum.v1.Security/Require" => ("security.require", Admin),
        "/kvorum.v1.Security/Relax" => ("security.relax", Admin),

        "/kvorum.v1.Backup/RecordBackup" => ("backup.record", Connect),
        "/kvorum.v1.Backup/RaiseVersionFloor" => ("keyspace.raise_floor", Connect),
        "/kvorum.v1.Backup/ShowLastBackup" => ("backup.show", Monitor),
        "/kvorum.v1.Backup/ExportUsers" => ("user.export", Admin),
        "/kvorum.v1.Backup/ImportUsers" => ("user.import", Admin),
        _ => return None,
    };
    Some(Rule::Requires(Action::new(name, right)))
}

/// The action with which a client is admitted to a method that is not public.
pub(super) fn required_action(path: &str) -> Option<Action<'static>> {
    match rule(path)? {
        Rule::Requires(action) => Some(action),
        Rule::Public => None,
    }
}

/// The operation under which a refused call to a data method is counted.
fn operation(path: &str) -> Option<Operation> {
    Some(match path.strip_prefix("/kvorum.v1.")? {
        "Kv/Get" | "Kv/BatchGet" => Operation::Get,
        "Kv/Put" | "Kv/BatchPut" => Operation::Put,
        "Kv/Delete" => Operation::Delete,
        "Kv/Scan" | "Kv/Range" => Operation::Scan,
        "Strong/CompareAndSet" => Operation::Cas,
        "Strong/Increment" => Operation::Increment,
        "Strong/Transact" => Operation::Update,
        _ => return None,
    })
}

/// Attaches the method's rule to a call, because an interceptor does not see the path.
pub(super) fn attach<B>(mut request: http::Request<B>) -> http::Request<B> {
    if let Some(rule) = rule(request.uri().path()) {
        let operation = operation(request.uri().path());
        request.extensions_mut().insert((rule, operation));
    }
    request
}

/// Applies the rule of each call, and attaches its [`Principal`].
#[derive(Clone)]
pub(super) struct Enforcer(pub(super) Arc<Gate>);

impl Enforcer {
    pub(super) fn admit(
        &self,
        remote: &Remote,
        metadata: &MetadataMap,
        action: Action<'_>,
    ) -> Result<Principal, Status> {
        let headers = metadata.get_all(AUTHORIZATION).into_iter();
        let headers = headers.map(MetadataValue::as_encoded_bytes);
        credentials::admit(&self.0, remote, headers, action).map_err(of_refusal)
    }
}

impl Interceptor for Enforcer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match request.extensions().get::<(Rule, Option<Operation>)>().copied() {
            Some((Rule::Public, _)) => {}
            Some((Rule::Requires(action), operation)) => {
                let remote = &ConnectionInfo::of(&request).remote;
                let principal =
                    self.admit(remote, request.metadata(), action).inspect_err(|_| {
                        data::count_unstarted(operation.map(|it| (it, None)), Outcome::Rejected);
                    })?;
                request.extensions_mut().insert(principal);
            }
            None => return Err(unknown_method()),
        }
        Ok(request)
    }
}

/// Clients recognise an older node by this code.
fn unknown_method() -> Status {
    let mut status = Status::unimplemented("this node does not serve the method");
    status.metadata_mut().insert(OUTCOME_HEADER, MetadataValue::from_static("rejected"));
    status
}

/// The principal of a call that is not public.
pub(super) fn principal<T>(request: &Request<T>) -> Principal {
    request.extensions().get().cloned().expect("only health and reflection are public")
}
