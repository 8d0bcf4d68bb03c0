//! Clients from before placements, through the stubs of that release.

use bytes::Bytes;
use kvorum_wire::v1::{self, kv_client::KvClient};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::{MIXED, PARTITIONS, PLACEMENTS, create};
use crate::harness::block_on;

#[test]
fn released_clients_get_right_results_or_a_clear_error() {
    let cluster = MIXED.get();
    for placement in PLACEMENTS {
        create(&cluster, &format!("old-{placement}"), placement);
    }
    block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", cluster.node("n2").client));
        let mut kv = KvClient::new(endpoint.unwrap().connect().await.unwrap());
        for placement in PLACEMENTS {
            let keyspace = format!("old-{placement}");
            let key = Bytes::from("{u1}/1");
            let put = v1::PutRequest {
                keyspace: keyspace.clone(),
                key: key.clone(),
                value: "new".into(),
                ..Default::default()
            };
            kv.put(put).await.unwrap();
            let got = kv.get(v1::GetRequest { keyspace, key, ..Default::default() }).await;
            assert_eq!(got.unwrap().into_inner().versions[0].value, "new");
        }
        assert_eq!(scan(&mut kv, "old-single", None).await.unwrap().len(), 100);
        for first in (0..PARTITIONS).map(Some).chain([None]) {
            let by_hash = scan(&mut kv, "old-key", first).await.unwrap();
            assert_eq!(scan(&mut kv, "old-single", first).await.unwrap(), by_hash, "{first:?}");
            let refusal = scan(&mut kv, "old-tag", first).await.unwrap_err();
            assert_eq!(refusal.code(), Code::FailedPrecondition);
            assert!(refusal.message().contains("upgrade the client"), "{refusal}");
        }
    });
}

/// The keys from the partition `first` on.
async fn scan(
    kv: &mut KvClient<Channel>,
    keyspace: &str,
    first: Option<u32>,
) -> Result<Vec<Bytes>, Status> {
    let cursor = first.map(|partition| v1::Cursor { partition, after: None });
    let request = v1::ScanRequest { keyspace: keyspace.into(), cursor, ..Default::default() };
    let mut pages = kv.scan(request).await?.into_inner();
    let mut keys = Vec::new();
    while let Some(page) = pages.message().await? {
        keys.extend(page.rows.into_iter().map(|row| row.key));
    }
    Ok(keys)
}
