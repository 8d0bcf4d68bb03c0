//! Mutual TLS between nodes.

use kvorum_tls::rustls::ProtocolVersion;
use kvorum_tls::rustls::pki_types::CertificateDer;
use kvorum_tls::{CertificateDir, ClientTls, HandshakeError, PeerTls, Protocol, Reload};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::reload::assert_fails_once;
use crate::support::{DAY, Dir, HOST, NAMES, assert_says, block_on, pipe};

const OLD: [u8; 32] = [1; 32];
const NEW: [u8; 32] = [2; 32];

type Chain = Vec<CertificateDer<'static>>;

/// Returns the caller's chain as the other side saw it, or the caller's error.
fn link(caller: &PeerTls, listener: &PeerTls) -> Result<Chain, HandshakeError> {
    let (near, far) = pipe();
    let serve = async {
        let mut stream = listener.accept(far).await.ok()?;
        stream.write_u8(7).await.and(stream.flush().await).unwrap();
        assert_eq!(stream.get_ref().1.protocol_version(), Some(ProtocolVersion::TLSv1_3));
        stream.get_ref().1.peer_certificates().map(<[_]>::to_vec)
    };
    let call =
        async { caller.connect(near).await?.read_u8().await.map_err(|e| caller.explain(&e)) };
    let (chain, byte) = block_on(async { tokio::join!(serve, call) });
    byte.map(|_| chain.unwrap())
}

fn node(keys: &[[u8; 32]]) -> PeerTls {
    PeerTls::from_keys(keys).unwrap()
}

#[test]
fn two_nodes_connect_only_if_each_has_the_first_key_of_the_other() {
    let files: [&[[u8; 32]]; 4] = [&[OLD], &[OLD, NEW], &[NEW, OLD], &[NEW]];
    for (ours, theirs) in files.into_iter().flat_map(|ours| files.map(|theirs| (ours, theirs))) {
        match link(&node(ours), &node(theirs)) {
            Ok(_) => assert!(ours.contains(&theirs[0]) && theirs.contains(&ours[0])),
            Err(error) if ours.contains(&theirs[0]) => {
                assert!(!theirs.contains(&ours[0]), "{error}");
                assert_says(error, &["the peer does not trust our certificate"]);
            }
            Err(error) => assert_says(error, &["another cluster key", "--cluster-key-file"]),
        }
    }
    assert_says(PeerTls::from_keys(&[]).unwrap_err(), &["at least one"]);
}

#[test]
fn a_removed_key_is_refused_also_on_earlier_connections() {
    let (ours, theirs) = (node(&[NEW, OLD]), node(&[OLD, NEW]));
    let chain = link(&theirs, &ours).unwrap();
    assert!(ours.set_keys(&[]).is_err());
    assert!(ours.still_trusts(&chain));
    ours.clone().set_keys(&[NEW]).unwrap();
    assert!(!ours.still_trusts(&chain) && !ours.still_trusts(&[]));
    assert!(link(&theirs, &ours).is_err());
    theirs.set_keys(&[NEW]).unwrap();
    link(&theirs, &ours).unwrap();
}

/// The name ends in a digest of the public key. If it changes, versions no longer connect.
#[test]
fn the_ca_of_a_cluster_key_never_changes() {
    let chain = link(&node(&[OLD]), &node(&[OLD])).unwrap();
    let (_, leaf) = X509Certificate::from_der(&chain[0]).unwrap();
    assert_eq!(leaf.issuer().to_string(), "CN=Kvorum peer CA 0d20183a9d35777d");
}

#[test]
fn neither_a_user_nor_an_anonymous_client_passes_for_a_node() {
    let dir = Dir::new();
    let certificates = CertificateDir::open(dir.path("")).unwrap();
    let (server, user) =
        (certificates.issue_server(&[HOST], DAY), certificates.issue_client("shop", DAY));
    let (server, user) = (server.unwrap().files().clone(), user.unwrap().files().clone());
    let listener = PeerTls::from_files(server.clone(), certificates.ca_file()).unwrap();
    let accept = |identity| {
        let client = ClientTls::with_ca_file(&certificates.ca_file(), identity).unwrap();
        let (near, far) = pipe();
        let call = client.connect(HOST, Protocol::Other, near);
        block_on(async { tokio::join!(call, listener.accept(far)) }).1
    };
    accept(Some(&server)).unwrap();
    assert_says(accept(Some(&user)).unwrap_err(), &["is not for this use"]);
    assert_says(accept(None).unwrap_err(), &["sent no certificate"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_certificate_that_peers_would_refuse_is_refused_at_once() {
    let dir = Dir::with_openssl();
    let load = |name, ca| PeerTls::from_files(dir.pair(name), dir.path(ca));
    dir.issue("public", "ca", &format!("{NAMES}\nextendedKeyUsage=serverAuth"));
    let phrases = ["public.crt is for server use only", "use the cluster key instead"];
    assert_says(load("public", "ca.crt").unwrap_err(), &phrases);
    dir.issue("node", "ca", NAMES);
    dir.self_signed("shared", "");
    assert_says(
        load("node", "shared.crt").unwrap_err(),
        &["node.crt would be refused", "--peer-tls-ca"],
    );
    dir.sign("node", "ca", NAMES, -1);
    assert_says(load("node", "ca.crt").unwrap_err(), &["node.crt would be refused", "expired"]);

    let shared = load("shared", "shared.crt").unwrap();
    link(&shared, &shared).unwrap();
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_operators_ca_is_replaced_without_a_failed_connection() {
    let dir = Dir::with_openssl();
    dir.self_signed("next", "");
    dir.concat("cas.pem", &["ca.crt"]);
    let [a, b] = ["a", "b"].map(|name| {
        dir.issue(name, "ca", "extendedKeyUsage=serverAuth,clientAuth");
        PeerTls::from_files(dir.pair(name), dir.path("cas.pem")).unwrap()
    });
    let first_chain = link(&a, &b).unwrap();
    let reload = |node: &PeerTls| {
        assert!(matches!(node.reload(), Reload::Replaced));
        link(&a, &b).and(link(&b, &a)).unwrap();
    };
    dir.issue("a", "next", NAMES);
    assert_fails_once(|| a.reload(), "would be refused");
    dir.concat("cas.pem", &["ca.crt", "next.crt"]);
    reload(&b);
    reload(&a);
    dir.issue("b", "next", NAMES);
    reload(&b);
    dir.concat("cas.pem", &["next.crt"]);
    reload(&a);
    reload(&b);
    assert!(!b.still_trusts(&first_chain));
    assert_eq!(a.certificate().unwrap().names(), [HOST]);
    assert!(a.set_keys(&[OLD]).is_err() && link(&node(&[OLD]), &a).is_err());
}
