//! Standard protocols: gRPC health and reflection, unary calls, HTTP.

use kvorum_wire::v1;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::{v1 as reflection, v1alpha as reflection_v1alpha};
use v1::kv_client::KvClient;

use crate::harness::{Cluster, Node, SharedCluster, WAIT_TIMEOUT, block_on, wait_for};

/// Default size limits of gRPC clients, for a message and for response metadata.
const MESSAGE: usize = 4 << 20;
const METADATA: usize = 8 << 10;

static CLUSTER: SharedCluster = SharedCluster::new(|| Cluster::start(1, &["--engine", "memory"]));

async fn connect(node: &Node) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
    endpoint.timeout(WAIT_TIMEOUT).connect().await.unwrap()
}

fn put(key: &str, bytes: usize) -> v1::PutRequest {
    v1::PutRequest {
        key: key.to_owned().into(),
        value: vec![b'v'; bytes].into(),
        ..Default::default()
    }
}

fn get(key: &str) -> v1::GetRequest {
    v1::GetRequest { key: key.to_owned().into(), ..Default::default() }
}

#[test]
fn a_node_serves_health_checks_and_unary_calls() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let node = cluster.node("n1");
    assert!(node.http("/livez").starts_with("HTTP/1.1 200"));
    assert!(node.http("/readyz").starts_with("HTTP/1.1 200"));

    let endpoint = format!("http://{}", node.client);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let channel = Endpoint::from_shared(endpoint).unwrap().connect().await.unwrap();
        let mut health = HealthClient::new(channel.clone());
        let check = HealthCheckRequest { service: "kvorum.v1.Kv".to_owned() };
        let answer = health.check(check).await.unwrap().into_inner();
        assert_eq!(answer.status(), ServingStatus::Serving);

        let mut kv = KvClient::new(channel);
        let puts = ["a", "b", "c"].map(|key| v1::PutRequest {
            key: key.into(),
            value: "v".into(),
            ..Default::default()
        });
        let batch =
            kv.batch_put(v1::BatchPutRequest { puts: puts.to_vec() }).await.unwrap().into_inner();
        assert_eq!(batch.results.len(), 3);
        let get = v1::GetRequest { key: "b".into(), ..Default::default() };
        let found = kv.get(get.clone()).await.unwrap().into_inner();
        assert_eq!(found.versions[0].value, "v");
        kv.delete(v1::DeleteRequest { key: "b".into(), ..Default::default() }).await.unwrap();
        assert!(
            kv.get(get).await.unwrap().into_inner().versions.is_empty(),
            "an absent key is not an error"
        );

        let mut pages = kv
            .scan(v1::ScanRequest { prefix: "".into(), limit: 10, ..Default::default() })
            .await
            .unwrap()
            .into_inner();
        let mut keys = Vec::new();
        while let Some(page) = pages.message().await.unwrap() {
            keys.extend(page.rows.into_iter().map(|row| row.key));
        }
        keys.sort();
        assert_eq!(keys, ["a", "c"]);

        let empty = kv.put(v1::PutRequest::default()).await.unwrap_err();
        assert_eq!(empty.code(), Code::InvalidArgument, "{empty}");
        let unknown = kv
            .get(v1::GetRequest {
                keyspace: "nowhere".to_owned(),
                key: "a".into(),
                ..Default::default()
            })
            .await
            .unwrap_err();
        assert_eq!(unknown.code(), Code::InvalidArgument, "{unknown}");
    });
}

#[test]
fn grpc_health_follows_readiness() {
    let directory = tempfile::tempdir().unwrap();
    let mut first =
        Node::configured(directory.path(), "n1", &["--engine", "memory", "--initial-nodes", "2"]);
    first.launch();
    wait_for("the node listens", || std::net::TcpStream::connect(&first.client).ok());
    let seed = first.peer.clone();
    let mut second =
        Node::configured(directory.path(), "n2", &["--engine", "memory", "--seeds", &seed]);
    block_on(async {
        let mut health = HealthClient::new(connect(&first).await);
        let ask = |service: &str| HealthCheckRequest { service: service.to_owned() };
        let mut overall = health.watch(ask("")).await.unwrap().into_inner();
        assert_eq!(
            overall.message().await.unwrap().unwrap().status(),
            ServingStatus::NotServing,
            "the cluster is not bootstrapped yet"
        );
        let data = health.check(ask("kvorum.v1.Kv")).await.unwrap().into_inner();
        assert_eq!(data.status(), ServingStatus::NotServing);
        let mut changes = health.watch(ask("kvorum.v1.Kv")).await.unwrap().into_inner();
        second.launch();
        assert_eq!(overall.message().await.unwrap().unwrap().status(), ServingStatus::Serving);
        while changes.message().await.unwrap().unwrap().status() != ServingStatus::Serving {}
        assert!(first.http("/readyz").starts_with("HTTP/1.1 200"));
        let data = health.check(ask("kvorum.v1.Kv")).await.unwrap().into_inner();
        assert_eq!(data.status(), ServingStatus::Serving);
    });
}

#[test]
fn reflection_supports_v1_and_v1alpha() {
    let cluster = CLUSTER.get();
    let services = [
        "grpc.health.v1.Health",
        "kvorum.v1.Admin",
        "kvorum.v1.Backup",
        "kvorum.v1.Kv",
        "kvorum.v1.Maintenance",
        "kvorum.v1.Security",
    ];
    block_on(async {
        let channel = connect(cluster.node("n1")).await;
        let request = reflection::ServerReflectionRequest {
            message_request: Some(
                reflection::server_reflection_request::MessageRequest::ListServices(String::new()),
            ),
            ..Default::default()
        };
        let mut client =
            reflection::server_reflection_client::ServerReflectionClient::new(channel.clone());
        let mut answers =
            client.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner();
        let listed = format!("{:?}", answers.message().await.unwrap().unwrap());
        assert!(services.iter().all(|service| listed.contains(service)), "{listed}");

        let request = reflection_v1alpha::ServerReflectionRequest {
            message_request: Some(
                reflection_v1alpha::server_reflection_request::MessageRequest::ListServices(
                    String::new(),
                ),
            ),
            ..Default::default()
        };
        let mut client =
            reflection_v1alpha::server_reflection_client::ServerReflectionClient::new(channel);
        let mut answers =
            client.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner();
        let listed = format!("{:?}", answers.message().await.unwrap().unwrap());
        assert!(services.iter().all(|service| listed.contains(service)), "{listed}");
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_oversized_message_ends_its_session_after_earlier_responses() {
    let cluster = CLUSTER.get();
    block_on(async {
        let mut kv = KvClient::new(connect(cluster.node("n1")).await);
        let (send, requests) = mpsc::channel(4);
        let message = |id: u64, puts: Vec<v1::PutRequest>| {
            let request =
                |put| v1::Request { id, operation: Some(v1::request::Operation::Put(put)) };
            v1::SessionRequest { requests: puts.into_iter().map(request).collect() }
        };
        send.send(message(1, vec![put("small", 10)])).await.unwrap();
        send.send(message(2, (0..500).map(|n| put(&n.to_string(), 9000)).collect())).await.unwrap();
        let mut answers = kv.session(ReceiverStream::new(requests)).await.unwrap().into_inner();
        let first = answers.message().await.unwrap().unwrap();
        assert_eq!(first.responses.iter().map(|response| response.id).collect::<Vec<_>>(), [1]);
        let status = answers.message().await.unwrap_err();
        assert_eq!(status.code(), Code::OutOfRange, "{status}");
        assert!(status.message().contains(&MESSAGE.to_string()), "{status}");
        assert!(
            kv.get(get("0")).await.unwrap().into_inner().versions.is_empty(),
            "no request of the oversized message may be applied"
        );
        let batch = kv.batch_put(v1::BatchPutRequest {
            puts: (0..500).map(|n| put(&n.to_string(), 9000)).collect(),
        });
        assert_eq!(batch.await.unwrap_err().code(), Code::OutOfRange);
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_batch_response_fits_the_default_message_limit() {
    const KEYS: usize = 1000;
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    block_on(async {
        let mut kv = KvClient::new(connect(cluster.node("n1")).await);
        let keys: Vec<String> = (0..KEYS).map(|n| n.to_string()).collect();
        for keys in keys.chunks(KEYS / 4) {
            let puts = keys.iter().map(|key| put(key, 9000)).collect();
            let stored = kv.batch_put(v1::BatchPutRequest { puts }).await.unwrap().into_inner();
            let is_put = |response: &v1::Response| {
                matches!(response.result, Some(v1::response::Result::Put(_)))
            };
            assert!(stored.results.iter().all(is_put));
        }
        let gets = keys.iter().map(|key| get(key)).collect();
        let found = kv.batch_get(v1::BatchGetRequest { gets }).await.unwrap().into_inner();
        assert!(found.encoded_len() <= MESSAGE, "{}", found.encoded_len());
        assert_eq!(found.results.len(), KEYS);
        let (values, refused): (Vec<_>, Vec<_>) = found
            .results
            .iter()
            .partition(|response| matches!(response.result, Some(v1::response::Result::Get(_))));
        assert!(values.len() > 400, "{} values", values.len());
        for response in refused {
            let Some(v1::response::Result::Error(error)) = &response.result else {
                panic!("{response:?}")
            };
            assert_eq!(error.kind(), v1::error::Kind::Overloaded, "{error:?}");
        }
    });
}

#[test]
fn an_error_fits_the_default_metadata_limit() {
    let cluster = CLUSTER.get();
    block_on(async {
        let channel = connect(cluster.node("n1")).await;
        let name = "ключ ".repeat(2000);
        let keyspace = v1::Keyspace { name: name.clone(), ..Default::default() };
        let creation = v1::CreateKeyspaceRequest {
            keyspace: Some(keyspace),
            timeout_ms: 60_000,
            force: false,
        };
        let drop = v1::DropKeyspaceRequest { name: name.clone(), timeout_ms: 60_000 };
        let mut admin = v1::admin_client::AdminClient::new(channel.clone());
        let refused = [
            KvClient::new(channel)
                .get(v1::GetRequest { keyspace: name, ..get("k") })
                .await
                .unwrap_err(),
            admin.create_keyspace(creation).await.unwrap_err(),
            admin.drop_keyspace(drop).await.unwrap_err(),
        ];
        for status in refused {
            assert_eq!(status.metadata().get("kvorum-outcome").unwrap(), "rejected", "{status}");
            // In metadata, a non-alphanumeric byte takes up to three bytes, and each header adds
            // 32.
            let text: usize = status
                .message()
                .bytes()
                .map(|byte| if byte.is_ascii_alphanumeric() { 1 } else { 3 })
                .sum();
            let others = status
                .metadata()
                .as_ref()
                .iter()
                .map(|(name, value)| name.as_str().len() + value.len() + 32);
            assert!(text + others.sum::<usize>() + 100 < METADATA, "{text}: {status}");
        }
    });
}
