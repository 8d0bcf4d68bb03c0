//! Unary calls to one node, without retries.

use bytes::Bytes;
use kvorum_wire::{OUTCOME_HEADER, v1};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use v1::admin_client::AdminClient;
use v1::compare_and_set_request::{Change, Condition};
use v1::kv_client::KvClient;
use v1::strong_client::StrongClient;

use crate::harness::{Node, WAIT_TIMEOUT};

pub(super) const BANK: &str = "bank";
pub(super) const TIMEOUT_MS: u32 = 50_000;

pub(super) struct Calls(pub(super) Channel);

impl Calls {
    pub(super) async fn to(node: &Node) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
        Self(endpoint.timeout(WAIT_TIMEOUT).connect().await.unwrap())
    }

    pub(super) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.0.clone())
    }

    pub(super) fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.0.clone())
    }

    pub(super) async fn create_bank(&self) -> Result<v1::Keyspace, Status> {
        let (name, mode, max_pair_bytes) = (BANK.into(), "strong".into(), Some(1 << 20));
        let keyspace = Some(v1::Keyspace { name, mode, max_pair_bytes, ..Default::default() });
        let request = v1::CreateKeyspaceRequest { keyspace, timeout_ms: TIMEOUT_MS, force: false };
        self.admin().create_keyspace(request).await.map(Response::into_inner)
    }

    pub(super) async fn compare(
        &self,
        request: v1::CompareAndSetRequest,
    ) -> Result<v1::CompareAndSetResponse, Status> {
        StrongClient::new(self.0.clone()).compare_and_set(request).await.map(Response::into_inner)
    }

    pub(super) async fn increment(
        &self,
        request: v1::IncrementRequest,
    ) -> Result<v1::IncrementResponse, Status> {
        StrongClient::new(self.0.clone()).increment(request).await.map(Response::into_inner)
    }

    pub(super) async fn get(&self, key: &'static str) -> Option<v1::Version> {
        let (keyspace, key) = (BANK.into(), key.into());
        let get = v1::GetRequest { keyspace, key, timeout_ms: TIMEOUT_MS, ..Default::default() };
        self.kv().get(get).await.unwrap().into_inner().versions.pop()
    }
}

pub(super) fn set(
    key: &'static str,
    condition: Condition,
    value: impl Into<Bytes>,
) -> v1::CompareAndSetRequest {
    v1::CompareAndSetRequest {
        keyspace: BANK.into(),
        key: key.into(),
        condition: Some(condition),
        change: Some(Change::Set(value.into())),
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

pub(super) fn add(key: &'static str, amount: i64) -> v1::IncrementRequest {
    let (keyspace, key, amount) = (BANK.into(), key.into(), Some(amount));
    v1::IncrementRequest { keyspace, key, amount, timeout_ms: TIMEOUT_MS, ..Default::default() }
}

/// Asserts that a call was certainly not applied, with this code and a message with `words`.
#[track_caller]
pub(super) fn assert_rejected<T>(result: Result<T, Status>, code: Code, words: &str) {
    let status = result.map(drop).expect_err(words);
    assert!(status.code() == code && status.message().contains(words), "{status}");
    assert_eq!(status.metadata().get(OUTCOME_HEADER).unwrap(), "rejected");
}
