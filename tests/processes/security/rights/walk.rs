//! Tries everything that a node serves with credentials that must not suffice. The methods come
//! from the descriptors, so a new one fails here until it has a rule and checks its right.

use bytes::Bytes;
use kvorum_auth::Token;
use kvorum_wire::v1;
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::Code::{PermissionDenied, Unauthenticated, Unimplemented};
use tonic::Status;
use v1::compare_and_set_request::{Change, Condition};
use v1::error::Denial;
use v1::request::Operation;

use super::caller::{
    Caller, Transport, assert_no_session, assert_refused, error_of, get, is_refused, put, rights,
    transact,
};
use crate::harness::{Cluster, Node, block_on};

/// What every user may call.
const FOR_ALL_USERS: [&str; 4] =
    ["Admin/Topology", "Admin/Ring", "Admin/ListKeyspaces", "Security/WhoAmI"];
/// These succeed, with a result for each operation. Their responses have the same encoding.
const WITH_RESULTS: [&str; 3] = ["Kv/BatchGet", "Kv/BatchPut", "Kv/Session"];

#[test]
fn every_method_route_and_operation_refuses_insufficient_credentials() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let node = cluster.node("n1");
    block_on(async {
        let anonymous = Caller::new(node, None).await;
        let admin = v1::Rights { admin: true, ..Default::default() };
        let root = anonymous.create_user("root", admin, 0).await;
        root.create_journaled_keyspace("other").await;
        let on_other = v1::Rights { manage: vec!["other".into()], ..rights(&[], &["other"]) };
        let other = root.create_user("neighbour", on_other, 0).await;
        let wrong = anonymous.with_token(Token::from_random([7; 32]).expose());
        let malformed = anonymous.with_token("secret");

        // A token counts before it is required: `anonymous` still has all rights.
        anonymous.run("Kv/Put", put("")).await.unwrap();
        assert_unauthenticated(node, &wrong, Some(wrong.token())).await;
        assert_unauthenticated(node, &malformed, Some(malformed.token())).await;
        assert_denied(node, &other).await;

        let me: v1::WhoAmIResponse = anonymous.call("Security/WhoAmI", ()).await.unwrap();
        root.change_rights("RevokeRights", "anonymous", me.rights.unwrap()).await;
        assert_unauthenticated(node, &anonymous, None).await;
        assert_unauthenticated(node, &wrong, Some(wrong.token())).await;
        assert_denied(node, &other).await;
        assert_public_calls_are_served(node, &anonymous).await;

        assert_refused(root.run("Admin/Unknown", ()).await, Unimplemented, "");
        assert_eq!(metrics_status(node, Some(root.token())), "200");
        let kept: v1::GetResponse = root.call("Kv/Get", get("")).await.unwrap();
        assert_eq!(kept.versions.len(), 1);
        for caller in [&root, &other, &wrong] {
            let secret = caller.token().rsplit('_').next().unwrap();
            assert!(!node.log().contains(secret), "a token is in the log");
        }
    });
}

async fn assert_unauthenticated(node: &Node, caller: &Caller, token: Option<&str>) {
    for method in methods() {
        let result = call(caller, &method).await;
        assert!(is_refused(&result, Unauthenticated, ""), "{method}: {result:?}");
        let message = result.unwrap_err().message().to_owned();
        assert!(token.is_none_or(|token| !message.contains(token)), "{message}");
    }
    assert_no_session(caller.session(Transport::Plain).await, "");
    assert_eq!(metrics_status(node, token), "401");
}

/// `caller` has all rights on the keyspace `other`, and no more.
async fn assert_denied(node: &Node, caller: &Caller) {
    for method in methods() {
        let result = call(caller, &method).await;
        if FOR_ALL_USERS.contains(&&*method) {
            assert!(result.is_ok(), "{method}: {result:?}");
        } else if WITH_RESULTS.contains(&&*method) {
            let results = v1::SessionResponse::decode(result.unwrap()).unwrap().responses;
            let denial = error_of(&results[0]).map(v1::Error::denial);
            assert_eq!(denial, Some(Denial::PermissionDenied), "{method}");
        } else {
            assert!(is_refused(&result, PermissionDenied, "`neighbour`"), "{method}: {result:?}");
        }
    }
    for transport in Transport::ALL {
        let mut session = caller.session(transport).await.unwrap();
        for (denied, allowed) in operations("default").into_iter().zip(operations("other")) {
            let denial = session.run(denied.clone()).await.map(|error| error.denial());
            assert_eq!(denial, Some(Denial::PermissionDenied), "{transport:?} {denied:?}");
            assert_eq!(session.run(allowed).await, None, "{transport:?}");
        }
    }
    assert_eq!(metrics_status(node, Some(caller.token())), "403");
}

pub(super) async fn assert_public_calls_are_served(node: &Node, caller: &Caller) {
    assert!(node.returns_ok("/livez") && node.returns_ok("/readyz"));
    for method in ["Check", "Watch"] {
        caller.run(&format!("/grpc.health.v1.Health/{method}"), ()).await.unwrap();
    }
    for version in ["v1", "v1alpha"] {
        use tonic_reflection::pb::v1::{ServerReflectionRequest, server_reflection_request};
        let list = server_reflection_request::MessageRequest::ListServices(String::new());
        let request = ServerReflectionRequest { host: String::new(), message_request: Some(list) };
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        caller.run(&path, request).await.unwrap();
    }
}

fn descriptors() -> FileDescriptorSet {
    FileDescriptorSet::decode(kvorum_wire::CLIENT_DESCRIPTORS).unwrap()
}

/// Every `Service/Method` of the client port.
fn methods() -> Vec<String> {
    let mut methods = Vec::new();
    for service in descriptors().file.iter().flat_map(|file| &file.service) {
        methods.extend(service.method.iter().map(|it| format!("{}/{}", service.name(), it.name())));
    }
    let mut named = FOR_ALL_USERS.iter().chain(&WITH_RESULTS);
    assert!(named.all(|name| methods.iter().any(|method| method == name)), "{methods:?}");
    methods
}

/// Calls a method with a well-formed request for the default keyspace, which most empty ones are.
async fn call(caller: &Caller, method: &str) -> Result<Bytes, Status> {
    let name = || "default".to_owned();
    let keyspace = Some(v1::Keyspace { name: name(), ..Default::default() });
    let request = match method {
        "Kv/BatchGet" => v1::BatchGetRequest { gets: vec![get("")] }.encode_to_vec(),
        "Kv/BatchPut" => v1::BatchPutRequest { puts: vec![put("")] }.encode_to_vec(),
        "Kv/Session" => {
            let requests = vec![v1::Request { id: 1, operation: Some(Operation::Get(get(""))) }];
            v1::SessionRequest { requests }.encode_to_vec()
        }
        "Kv/Delete" => v1::DeleteRequest { key: "k".into(), ..Default::default() }.encode_to_vec(),
        "Strong/CompareAndSet" => compare_and_set("").encode_to_vec(),
        "Strong/Transact" => transact("").encode_to_vec(),
        "Admin/CreateKeyspace" => {
            v1::CreateKeyspaceRequest { keyspace, timeout_ms: 60_000, force: false }.encode_to_vec()
        }
        "Admin/AlterKeyspace" => {
            let fields = vec!["ttl_ms".into()];
            v1::AlterKeyspaceRequest { keyspace, fields, timeout_ms: 60_000 }.encode_to_vec()
        }
        "Keyspaces/TruncateKeyspaces" => {
            v1::TruncateKeyspacesRequest { names: vec![name()], timeout_ms: 60_000 }.encode_to_vec()
        }
        "Keyspaces/ConvertKeyspace" => {
            let placement = "tag".into();
            v1::ConvertKeyspaceRequest { name: name(), placement, ..Default::default() }
                .encode_to_vec()
        }
        "Keyspaces/ReplicateKeyspace" => {
            let replication = "1".into();
            v1::ReplicateKeyspaceRequest { name: name(), replication, ..Default::default() }
                .encode_to_vec()
        }
        "Cluster/ChangeNodes" => {
            let change = Some(v1::change_nodes_request::Change::Replication("2".into()));
            v1::ChangeNodesRequest { change, ..Default::default() }.encode_to_vec()
        }
        _ => Vec::new(),
    };
    Ok(caller.start_encoded(method, request).await?.message().await?.unwrap())
}

fn compare_and_set(keyspace: &str) -> v1::CompareAndSetRequest {
    v1::CompareAndSetRequest {
        keyspace: keyspace.into(),
        key: "k".into(),
        condition: Some(Condition::IfAbsent(true)),
        change: Some(Change::Delete(true)),
        timeout_ms: 60_000,
        ..Default::default()
    }
}

/// Every operation of a session.
fn operations(name: &str) -> Vec<Operation> {
    let (keyspace, timeout_ms) = (|| name.to_owned(), 60_000);
    let key = "k".into();
    let operations = vec![
        Operation::Get(get(name)),
        Operation::Put(put(name)),
        Operation::Delete(v1::DeleteRequest {
            keyspace: keyspace(),
            key,
            timeout_ms,
            ..Default::default()
        }),
        Operation::Scan(v1::ScanRequest { keyspace: keyspace(), timeout_ms, ..Default::default() }),
        Operation::Range(v1::RangeRequest {
            keyspace: keyspace(),
            timeout_ms,
            ..Default::default()
        }),
        Operation::CompareAndSet(compare_and_set(name)),
        Operation::Transact(transact(name)),
        Operation::Increment(v1::IncrementRequest {
            keyspace: keyspace(),
            key: "counter".into(),
            timeout_ms,
            ..Default::default()
        }),
    ];
    let mut messages = descriptors().file.into_iter().flat_map(|file| file.message_type);
    let request = messages.find(|message| message.name() == "Request").unwrap();
    let declared = request.field.iter().filter(|field| field.oneof_index == Some(0)).count();
    assert_eq!(operations.len(), declared, "add the new operation here");
    operations
}

fn metrics_status(node: &Node, token: Option<&str>) -> String {
    let response = match token {
        Some(token) => node.http_with("/metrics", &format!("Authorization: Bearer {token}")),
        None => node.http("/metrics"),
    };
    response.split(' ').nth(1).unwrap().to_owned()
}
