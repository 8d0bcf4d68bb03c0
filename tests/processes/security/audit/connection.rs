//! A gRPC connection without retries, and a reader for the audit log.

use std::path::Path;

use kvorum_wire::v1;
use serde_json::Value;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use v1::admin_client::AdminClient;
use v1::kv_client::KvClient;
use v1::maintenance_client::MaintenanceClient;
use v1::security_client::SecurityClient;

use crate::harness::{Node, WAIT_TIMEOUT};

pub(super) const TIMEOUT_MS: u32 = 60_000;

type Service = InterceptedService<Channel, Bearer>;

#[derive(Clone)]
pub(super) struct Bearer(Option<String>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            let value = format!("Bearer {token}").parse().unwrap();
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

pub(super) struct Connection(Service);

impl Connection {
    pub(super) async fn open(node: &Node, token: Option<&str>) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
        let channel = endpoint.timeout(WAIT_TIMEOUT).connect().await.unwrap();
        Self(InterceptedService::new(channel, Bearer(token.map(str::to_owned))))
    }

    pub(super) fn kv(&self) -> KvClient<Service> {
        KvClient::new(self.0.clone())
    }

    pub(super) fn admin(&self) -> AdminClient<Service> {
        AdminClient::new(self.0.clone())
    }

    pub(super) fn maintenance(&self) -> MaintenanceClient<Service> {
        MaintenanceClient::new(self.0.clone())
    }

    pub(super) fn security(&self) -> SecurityClient<Service> {
        SecurityClient::new(self.0.clone())
    }

    /// Creates a user who may write one keyspace, and returns the token. A limit of 0 is none.
    pub(super) async fn create_user(&self, name: &str, keyspace: &str, limits: [u64; 2]) -> String {
        let [requests_per_second, bytes_per_second] = limits;
        let request = v1::CreateUserRequest {
            name: name.into(),
            rights: Some(v1::Rights { write: vec![keyspace.into()], ..Default::default() }),
            limits: Some(v1::RateLimits { requests_per_second, bytes_per_second }),
            token_ttl_ms: 0,
            timeout_ms: TIMEOUT_MS,
        };
        let began = std::time::Instant::now();
        loop {
            match self.security().create_user(request.clone()).await {
                Ok(created) => return created.into_inner().token,
                // A new cluster first has to agree on its peer protocol.
                Err(status) => assert!(
                    status.code() == Code::FailedPrecondition && began.elapsed() < WAIT_TIMEOUT,
                    "{status}"
                ),
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }

    pub(super) async fn audit(&self, keyspaces: &str) {
        let keyspaces = keyspaces.into();
        let request = v1::SetAuditRequest { keyspaces, enabled: true, timeout_ms: TIMEOUT_MS };
        self.security().set_audit(request).await.unwrap();
    }

    pub(super) async fn warnings(&self) -> String {
        let status = self.admin().status(v1::StatusRequest::default()).await.unwrap();
        status.into_inner().warnings.join("\n")
    }

    /// Sends `count` gets in one message of a session, and returns the errors.
    pub(super) async fn flood(&self, count: u64) -> Vec<v1::Error> {
        let operation = Some(v1::request::Operation::Get(get("default", "absent")));
        let requests = (0..count).map(|id| v1::Request { id, operation: operation.clone() });
        let message = v1::SessionRequest { requests: requests.collect() };
        let mut session =
            self.kv().session(tokio_stream::once(message)).await.unwrap().into_inner();
        let mut responses = Vec::new();
        while responses.len() < count as usize {
            responses.extend(session.message().await.unwrap().unwrap().responses);
        }
        let error = |response: v1::Response| match response.result.unwrap() {
            v1::response::Result::Error(error) => Some(error),
            _ => None,
        };
        responses.into_iter().filter_map(error).collect()
    }
}

pub(super) fn get(keyspace: &str, key: &'static str) -> v1::GetRequest {
    let (keyspace, key) = (keyspace.into(), key.into());
    v1::GetRequest { keyspace, key, timeout_ms: TIMEOUT_MS, ..Default::default() }
}

pub(super) fn put(keyspace: &str, key: &'static str, value: &str) -> v1::PutRequest {
    let (keyspace, key, value) = (keyspace.into(), key.into(), value.to_owned().into());
    v1::PutRequest { keyspace, key, value, timeout_ms: TIMEOUT_MS, ..Default::default() }
}

/// The complete lines of an audit log, which may be being written.
pub(super) fn lines(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    complete.map(|line| serde_json::from_str(line).expect(line)).collect()
}
