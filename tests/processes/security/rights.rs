//! Authentication and rights, as a client of the bare protocols sees them.

mod caller;
mod revocation;
mod walk;

use kvorum_auth::Token;
use kvorum_tls::{ClientTls, IdentityFiles, Protocol};
use kvorum_wire::v1;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code::{PermissionDenied, Unauthenticated, Unavailable};
use v1::error::{Denial, Kind};

use crate::harness::{Cluster, Node, Secrets, block_on, wait_for};
use caller::{Caller, Transport, assert_no_session, assert_refused, error_of, get, put, rights};

#[test]
fn rights_apply_per_keyspace_and_reveal_no_other() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    block_on(async {
        let anonymous = Caller::new(cluster.node("n1"), None).await;
        for name in ["app-carts", "prices", "payroll"] {
            anonymous.create_keyspace(name).await;
        }
        let mut granted = rights(&["prices", "default"], &["app-*"]);
        granted.manage.push("app-*".into());
        let shop = anonymous.create_user("shop", granted, 0).await;

        let names = ["app-carts", "prices", "payroll", "missing", "app-missing", "app-carts"];
        let puts = names.map(put).to_vec();
        let batch: v1::BatchPutResponse =
            shop.call("Kv/BatchPut", v1::BatchPutRequest { puts }).await.unwrap();
        let errors: Vec<_> = batch.results.iter().map(error_of).collect();
        let [None, Some(read_only), Some(hidden), Some(missing), Some(own), None] = errors[..]
        else {
            panic!("{errors:#?}");
        };
        for denied in [read_only, hidden, missing] {
            // Released clients know only the kind, and do not retry this one.
            assert_eq!((denied.kind(), denied.denial()), (Kind::Invalid, Denial::PermissionDenied));
        }
        let expected = "the user `shop` does not have the right `write` on the keyspace `prices`";
        assert!(read_only.message.contains(expected), "{read_only:?}");
        assert_eq!(hidden.message.replace("payroll", "missing"), missing.message);
        assert!(own.message.contains("there is no keyspace") && own.denial == 0, "{own:?}");

        // The empty name is that of the default keyspace.
        let gets = ["app-carts", "prices", "", "payroll"].map(get).to_vec();
        let batch: v1::BatchGetResponse =
            shop.call("Kv/BatchGet", v1::BatchGetRequest { gets }).await.unwrap();
        let denied: Vec<_> = batch.results.iter().map(|it| error_of(it).is_some()).collect();
        assert_eq!(denied, [false, false, false, true]);
        for name in ["prices", "payroll"] {
            let found: v1::GetResponse = anonymous.call("Kv/Get", get(name)).await.unwrap();
            assert!(found.versions.is_empty(), "a denied put was applied to {name}");
        }

        let list: v1::ListKeyspacesResponse = shop.call("Admin/ListKeyspaces", ()).await.unwrap();
        let listed: Vec<_> = list.keyspaces.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(listed, ["default", "app-carts", "prices"]);

        shop.create_keyspace("app-orders").await;
        let names = vec!["app-carts".into(), "prices".into()];
        let truncate = v1::TruncateKeyspacesRequest { names, timeout_ms: 60_000 };
        let denied = shop.run("Keyspaces/TruncateKeyspaces", truncate).await;
        assert_refused(denied, PermissionDenied, "`manage` on the keyspace `prices`");
        let kept: v1::GetResponse = shop.call("Kv/Get", get("app-carts")).await.unwrap();
        assert_eq!(kept.versions.len(), 1);

        let trace = |value| v1::TraceRequest {
            keyspace: "prices".into(),
            key: "k".into(),
            value,
            timeout_ms: 60_000,
        };
        shop.run("Maintenance/Trace", trace(None)).await.unwrap();
        let denied = shop.run("Maintenance/Trace", trace(Some("v".into()))).await;
        assert_refused(denied, PermissionDenied, "`write`");
    });
}

#[test]
fn required_tls_shuts_out_plaintext_but_not_probes() {
    let secrets = Secrets::new();
    let flags =
        [&secrets.node_flags()[..], &["--engine", "memory", "--tls-client-ca", &secrets.ca]];
    let cluster = Cluster::start(1, &flags.concat());
    let node = cluster.node("n1");
    let tls = |user: Option<&str>| {
        let files = user.map(|user| secrets.client_certificate(user));
        let files = files.map(|(cert, key)| IdentityFiles::new(cert, key));
        ClientTls::with_ca_file(secrets.ca.as_ref(), files.as_ref()).unwrap()
    };
    block_on(async {
        let anonymous = Caller::new(node, Some(tls(None))).await;
        let key = anonymous.with_token(cluster_key_token(&secrets).expose());
        key.create_user("root", v1::Rights { admin: true, ..Default::default() }, 0).await;
        let monitor = v1::Rights { monitor: true, ..Default::default() };
        let monitor = key.create_user("prometheus", monitor, 0).await;
        let shop = key.create_user("shop", rights(&[], &["default"]), 0).await;

        let certified = Caller::new(node, Some(tls(Some("shop")))).await;
        certified.run("Kv/Put", put("")).await.unwrap();
        assert_refused(certified.run("Admin/Status", ()).await, PermissionDenied, "`shop`");
        certified.with_token(monitor.token()).run("Admin/Status", ()).await.unwrap();
        let stranger = Caller::new(node, Some(tls(Some("stranger")))).await;
        assert_refused(stranger.run("Kv/Get", get("")).await, Unauthenticated, "`stranger`");

        let plaintext = Caller::new(node, None).await.with_token(shop.token());
        let mut ending = Vec::new();
        let mut lasting = Vec::new();
        for transport in Transport::ALL {
            ending.push(plaintext.session(transport).await.unwrap());
            lasting.push(shop.session(transport).await.unwrap());
            lasting.push(certified.session(transport).await.unwrap());
        }
        let require = v1::RequireRequest { force: true, timeout_ms: 60_000 };
        key.change("Security/Require", require).await;

        for session in ending {
            assert_no_session(session.end().await, "--tls-ca");
        }
        for mut session in lasting {
            assert_eq!(session.put("").await, None);
        }
        assert_refused(plaintext.run("Kv/Get", get("")).await, Unauthenticated, "--tls-ca");
        for transport in Transport::ALL {
            assert_no_session(plaintext.session(transport).await, "--tls-ca");
        }
        assert_refused(anonymous.run("Admin/Topology", ()).await, Unauthenticated, "--token-file");
        walk::assert_public_calls_are_served(node, &plaintext).await;

        let bearer = |caller: &Caller| format!("Authorization: Bearer {}", caller.token());
        let response = node.http_with("/metrics", &bearer(&monitor));
        assert!(
            response.starts_with("HTTP/1.1 401") && response.contains("--tls-ca"),
            "{response}"
        );
        for (user, header, status) in [
            (None, "Accept: */*".to_owned(), "401"),
            (None, bearer(&shop), "403"),
            (None, bearer(&monitor), "200"),
            (Some("prometheus"), "Accept: */*".to_owned(), "200"),
        ] {
            let response = scrape(node, &tls(user), &header).await;
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
            assert_eq!(response.contains("kvorum_"), status == "200", "{response}");
        }

        let session = key.session(Transport::Grpc).await.unwrap();
        std::fs::write(&secrets.cluster_key, "5e".repeat(32)).unwrap();
        assert_no_session(session.end().await, "cluster key");
    });
}

#[test]
fn a_node_with_a_key_admits_only_that_key_until_it_knows_its_cluster() {
    let (secrets, directory) = (Secrets::new(), tempfile::tempdir().unwrap());
    let flags = [&secrets.node_flags()[..], &["--engine", "memory", "--initial-nodes", "2"]];
    let mut node = Node::configured(directory.path(), "n1", &flags.concat());
    node.launch();
    wait_for("the node is alive", || node.returns_ok("/livez").then_some(()));
    assert!(node.http("/metrics").starts_with("HTTP/1.1 503"));
    block_on(async {
        let anonymous = Caller::new(&node, None).await;
        for method in ["Admin/Status", "Cluster/RecoverCluster"] {
            assert_refused(anonymous.run(method, ()).await, Unavailable, "--cluster-key-file");
        }
        let key = anonymous.with_token(cluster_key_token(&secrets).expose());
        key.run("Admin/Status", ()).await.unwrap();
        let other = anonymous.with_token(Token::from_cluster_key(&[7; 32]).expose());
        assert_refused(other.run("Admin/Status", ()).await, Unauthenticated, "cluster key");
    });
}

fn cluster_key_token(secrets: &Secrets) -> Token {
    let text = std::fs::read_to_string(&secrets.cluster_key).unwrap();
    let byte = |index: usize| u8::from_str_radix(&text[2 * index..][..2], 16).unwrap();
    Token::from_cluster_key(&std::array::from_fn(byte))
}

/// The response for `/metrics` over TLS.
async fn scrape(node: &Node, tls: &ClientTls, header: &str) -> String {
    let socket = TcpStream::connect(&node.http).await.unwrap();
    let mut stream = tls.connect("127.0.0.1", Protocol::Http1, socket).await.unwrap();
    let request =
        format!("GET /metrics HTTP/1.1\r\nHost: x\r\n{header}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}
