//! Changes of users and rights reach streams that are already open, also on other nodes.

use bytes::Bytes;
use kvorum_wire::v1;
use prost::Message;
use tonic::Code::{PermissionDenied, Unauthenticated};
use tonic::{Status, Streaming};
use v1::error::Denial;

use super::caller::{
    Caller, Session, Transport, assert_no_session, assert_refused, error_of, put, rights, transact,
};
use crate::harness::{Cluster, WAIT_TIMEOUT, block_on};

/// With [`VALUE_BYTES`], more than the buffers between a node and a client that does not read.
const KEYS: usize = 400;
const VALUE_BYTES: usize = 8 << 10;
/// Ample time to open one session. It runs out beside the rest of the test.
const GUEST_TTL_MS: u64 = 10_000;

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn open_sessions_scans_and_watches_follow_revocation_and_expiry() {
    let cluster = Cluster::start(2, &["--engine", "memory"]);
    block_on(async {
        let admin = Caller::new(cluster.node("n1"), None).await;
        let n2 = Caller::new(cluster.node("n2"), None).await;
        let monitor = || v1::Rights { monitor: true, ..Default::default() };
        let write = || rights(&[], &["default"]);
        let guest = admin.create_user("guest", write(), GUEST_TTL_MS).await;
        let expiring = guest.session(Transport::Plain).await.unwrap();
        let shop = admin.create_user("shop", v1::Rights { monitor: true, ..write() }, 0).await;
        let shop = n2.with_token(shop.token());
        wait_until_accepted(&shop).await;
        fill(&shop).await;

        // A lost right fails requests, and the session stays open for when it returns.
        let mut sessions = sessions_of(&shop).await;
        let watch = shop.start("Admin/WatchStatus", ()).await.unwrap();
        let scan = shop.start("Kv/Scan", v1::ScanRequest::default()).await.unwrap();
        admin.change_rights("RevokeRights", "shop", v1::Rights { monitor: true, ..write() }).await;
        assert_refused(drain(watch).await.1, PermissionDenied, "`monitor`");
        assert_scan_is_cut_short(scan, PermissionDenied).await;
        for session in &mut sessions {
            wait_until_puts_get(session, Some(Denial::PermissionDenied)).await;
        }
        admin.change_rights("GrantRights", "shop", monitor()).await;
        admin.change_rights("GrantRights", "shop", write()).await;
        for session in &mut sessions {
            wait_until_puts_get(session, None).await;
        }

        let watch = shop.start("Admin/WatchStatus", ()).await.unwrap();
        let scan = shop.start("Kv/Scan", v1::ScanRequest::default()).await.unwrap();
        let revoke = v1::RevokeTokenRequest { id: shop.token().into(), timeout_ms: 60_000 };
        admin.change("Security/RevokeToken", revoke).await;
        for session in sessions {
            assert_no_session(session.end().await, "revoked");
        }
        assert_refused(drain(watch).await.1, Unauthenticated, "revoked");
        assert_scan_is_cut_short(scan, Unauthenticated).await;

        assert_no_session(expiring.end().await, "has expired");
    });
}

#[test]
fn the_right_to_read_allows_no_write_in_either_branch_and_its_loss_ends_a_watch() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    block_on(async {
        let admin = Caller::new(cluster.node("n1"), None).await;
        admin.create_journaled_keyspace("bank").await;
        let auditor = admin.create_user("auditor", rights(&["bank"], &[]), 0).await;
        auditor.run("Strong/Transact", transact("bank")).await.unwrap();
        let write = Some(v1::transact_operation::Write::Delete(true));
        let delete = vec![v1::TransactOperation { key: "k".into(), write, ttl_ms: None }];
        for request in [
            v1::TransactRequest { then: delete.clone(), ..transact("bank") },
            v1::TransactRequest { otherwise: delete, ..transact("bank") },
        ] {
            assert_refused(
                auditor.run("Strong/Transact", request).await,
                PermissionDenied,
                "`write`",
            );
        }

        let request = v1::WatchRequest { keyspace: "bank".into(), ..Default::default() };
        let mut watch = auditor.start("Strong/Watch", request).await.unwrap();
        watch.message().await.unwrap();
        admin.change_rights("RevokeRights", "auditor", rights(&["bank"], &[])).await;
        admin.run("Kv/Put", put("bank")).await.unwrap();
        let (responses, end) = tokio::time::timeout(WAIT_TIMEOUT, drain(watch)).await.unwrap();
        assert_refused(end, PermissionDenied, "`read`");
        for response in responses {
            assert!(v1::WatchResponse::decode(response).unwrap().events.is_empty());
        }
    });
}

async fn wait_until_accepted(caller: &Caller) {
    let accepted = async { while caller.run("Security/WhoAmI", ()).await.is_err() {} };
    tokio::time::timeout(WAIT_TIMEOUT, accepted).await.expect("the token is not accepted");
}

async fn fill(caller: &Caller) {
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let entry =
        |n: usize| v1::PutRequest { key: n.to_string().into(), value: value.clone(), ..put("") };
    let puts = (0..KEYS).map(entry).collect();
    let batch: v1::BatchPutResponse =
        caller.call("Kv/BatchPut", v1::BatchPutRequest { puts }).await.unwrap();
    assert_eq!(batch.results.iter().find_map(error_of), None);
}

async fn sessions_of(caller: &Caller) -> Vec<Session> {
    let mut sessions = Vec::new();
    for transport in Transport::ALL {
        let mut session = caller.session(transport).await.unwrap();
        assert_eq!(session.put("").await, None);
        sessions.push(session);
    }
    sessions
}

async fn wait_until_puts_get(session: &mut Session, denial: Option<Denial>) {
    let changed = async { while session.put("").await.map(|it| it.denial()) != denial {} };
    tokio::time::timeout(WAIT_TIMEOUT, changed).await.expect("the change has no effect");
}

async fn assert_scan_is_cut_short(scan: Streaming<Bytes>, code: tonic::Code) {
    let (pages, end) = drain(scan).await;
    assert_refused(end, code, "");
    let rows = pages.into_iter().map(|page| v1::ScanResponse::decode(page).unwrap().rows.len());
    assert!(rows.sum::<usize>() < KEYS);
}

/// Reads a stream to its end.
async fn drain(mut stream: Streaming<Bytes>) -> (Vec<Bytes>, Result<(), Status>) {
    let mut messages = Vec::new();
    loop {
        match tokio::time::timeout(WAIT_TIMEOUT, stream.message()).await.expect("it stays open") {
            Ok(Some(message)) => messages.push(message),
            end => return (messages, end.map(drop)),
        }
    }
}
