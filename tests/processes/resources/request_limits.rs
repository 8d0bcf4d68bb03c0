//! Requests and files that exceed a limit are rejected before they are decoded.

use kvorum_wire::v1::admin_client::AdminClient;
use kvorum_wire::v1::kv_client::KvClient;
use kvorum_wire::{plain, v1};
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use crate::harness::{Cluster, SharedCluster, WAIT_TIMEOUT, block_on, finish};

static CLUSTER: SharedCluster = SharedCluster::new(|| Cluster::start(1, &["--memory", "64MiB"]));

async fn connect(cluster: &Cluster) -> Channel {
    let address = format!("http://{}", cluster.node("n1").client);
    Endpoint::from_shared(address).unwrap().connect().await.unwrap()
}

fn assert_rejected(status: &Status, code: Code, words: &str) {
    assert!(status.code() == code && status.message().contains(words), "{status}");
    let outcome = status.metadata().get("kvorum-outcome");
    assert!(outcome.is_some_and(|outcome| outcome == "rejected"), "{status}");
}

#[test]
fn a_message_of_many_tiny_operations_is_rejected_on_every_transport() {
    let cluster = CLUSTER.get();
    let requests = v1::SessionRequest { requests: vec![Default::default(); 16_385] };
    block_on(async {
        let mut kv = KvClient::new(connect(&cluster).await);
        let session = kv.session(tokio_stream::once(requests.clone())).await;
        let status = session
            .unwrap()
            .into_inner()
            .message()
            .await
            .expect_err("the message should be rejected");
        assert_rejected(&status, Code::InvalidArgument, "16384");

        let socket = plain::connect(&cluster.node("n1").client, WAIT_TIMEOUT).await.unwrap();
        let metadata = MetadataMap::new();
        let call =
            plain::Call::<v1::SessionResponse>::open(socket, plain::SESSION, &metadata, 16 << 20);
        let mut call = call.await.unwrap().unwrap().into_inner();
        let answer = call.answer(&mut tokio_stream::once(requests)).await;
        let status = answer.expect_err("the message should be rejected");
        assert!(status.message().contains("16384"), "{status}");
    });
    cluster.run("n1", &["put", "k", "v"]);
}

#[test]
fn every_rejection_reports_its_outcome() {
    let cluster = CLUSTER.get();
    block_on(async {
        let channel = connect(&cluster).await;
        let (mut kv, mut admin) = (KvClient::new(channel.clone()), AdminClient::new(channel));
        let batch = v1::BatchPutRequest { puts: vec![Default::default(); 1001] };
        assert_rejected(&kv.batch_put(batch).await.unwrap_err(), Code::InvalidArgument, "1000");

        let put = v1::PutRequest { value: vec![0; 5 << 20].into(), ..Default::default() };
        assert_rejected(&kv.put(put.clone()).await.unwrap_err(), Code::OutOfRange, "4194304");
        let request = v1::Request { id: 1, operation: Some(v1::request::Operation::Put(put)) };
        let session =
            kv.session(tokio_stream::once(v1::SessionRequest { requests: vec![request] }));
        let status = session.await.unwrap().into_inner().message().await.unwrap_err();
        assert_rejected(&status, Code::OutOfRange, "4194304");

        let scan = v1::ScanRequest { prefix: vec![0; 4097].into(), ..Default::default() };
        let status = match kv.scan(scan).await {
            Ok(pages) => pages.into_inner().message().await.unwrap_err(),
            Err(status) => status,
        };
        assert_rejected(&status, Code::InvalidArgument, "4096");

        let ring = v1::RingRequest { key: Some(vec![0; 4097].into()), ..Default::default() };
        assert_rejected(&admin.ring(ring).await.unwrap_err(), Code::InvalidArgument, "4096");
        let mut topology = tonic::Request::new(v1::TopologyRequest {});
        topology.metadata_mut().insert("kvorum-after-epoch", "soon".parse().unwrap());
        assert_rejected(&admin.topology(topology).await.unwrap_err(), Code::InvalidArgument, "");
    });
}

#[test]
fn reflection_lists_only_services_of_the_client_port() {
    let cluster = CLUSTER.get();
    block_on(async {
        let message_request = Some(MessageRequest::ListServices(String::new()));
        let request = ServerReflectionRequest { message_request, ..Default::default() };
        let mut client = ServerReflectionClient::new(connect(&cluster).await);
        let answers = client.server_reflection_info(tokio_stream::once(request)).await;
        let listed = format!("{:?}", answers.unwrap().into_inner().message().await.unwrap());
        assert!(listed.contains("kvorum.v1.Cluster") && !listed.contains("Peer"), "{listed}");
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_huge_file_in_the_data_directory_is_not_read() {
    let mut cluster = Cluster::start(1, &["--memory", "64MiB"]);
    let node = cluster.node_mut("n1");
    node.kill();
    let file = std::fs::File::create(node.data().join("clock.ceiling")).unwrap();
    file.set_len(65 << 20).unwrap();
    let output = finish(node.command());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("clock.ceiling") && error.contains("is larger than"), "{error}");
}
