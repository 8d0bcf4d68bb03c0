//! Clients from before placements, through the stubs of that release, and backups that assume
//! placement `key`.

use bytes::Bytes;
use kvorum_wire::v1::{self, kv_client::KvClient};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::{MIXED, PARTITIONS, PLACEMENTS, create, entries, run};
use crate::harness::{Cluster, assert_success, block_on, kvctl};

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

#[test]
fn the_scan_of_an_old_backup_is_refused_where_it_could_tear_a_transaction() {
    let cluster = MIXED.get();
    create_strong(&cluster, "old-journal", "single");
    block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", cluster.node("n1").client));
        let mut kv = KvClient::new(endpoint.unwrap().connect().await.unwrap());
        let refusal = scan(&mut kv, "old-journal", Some(0)).await.unwrap_err();
        assert_eq!(refusal.code(), Code::FailedPrecondition);
        assert!(refusal.message().contains("upgrade `kvctl`"), "{refusal}");

        // A plain scan promises no instant, so it works, and can be resumed.
        let all = scan(&mut kv, "old-journal", None).await.unwrap();
        assert_eq!(all.len(), 100);
        let rest = scan(&mut kv, "old-journal", Some(1)).await.unwrap();
        assert!(!rest.is_empty() && all.ends_with(&rest));
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_fails_if_its_keyspace_gets_transactions_meanwhile() {
    use crate::backup::harness::{Gate, Place, Running, stderr};

    let cluster = Cluster::start(1, &["--partitions", "8"]);
    create_strong(&cluster, "bank", "key");
    let place = Place::directory();
    let gate = Gate::start(cluster.node("n1"), "{u");
    let mut command = place.kvctl_at(&gate.address);
    command.args(["backup", "create", place.location(), "--parallel", "1", "--timeout", "1m"]);
    let mut backup = Running::start(command);
    gate.wait_until_reached();
    run(&cluster, "keyspace convert bank --placement single --yes");
    gate.open();
    let message = stderr(&backup.finish());
    assert!(message.contains("`bank` was converted during the backup"), "{message}");

    place.create(&cluster, &[]);
    assert_eq!(place.export(&["-k", "bank"]).len(), 100);
}

/// Like [`create`], with mode `strong`.
fn create_strong(cluster: &Cluster, keyspace: &str, placement: &str) {
    run(cluster, &format!("keyspace create {keyspace} --mode strong --placement {placement}"));
    let import = ["-k", keyspace, "import", "-", "--timeout", "60s"];
    assert_success(&kvctl(&cluster.node("n1").client, &import, entries().as_bytes()), import);
}

/// The keys from the partition `first` on.
async fn scan(
    kv: &mut KvClient<Channel>,
    keyspace: &str,
    first: Option<u32>,
) -> Result<Vec<Bytes>, Status> {
    let cursor = first.map(|partition| v1::Cursor { partition, after: None, placement: 0 });
    let request = v1::ScanRequest { keyspace: keyspace.into(), cursor, ..Default::default() };
    let mut pages = kv.scan(request).await?.into_inner();
    let mut keys = Vec::new();
    while let Some(page) = pages.message().await? {
        keys.extend(page.rows.into_iter().map(|row| row.key));
    }
    Ok(keys)
}
