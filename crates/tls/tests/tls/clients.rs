//! Connections of clients: protocols, client certificates, and servers that are not what they seem.

use std::sync::Arc;

use kvorum_tls::rustls::pki_types::pem::PemObject;
use kvorum_tls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use kvorum_tls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use kvorum_tls::rustls::{ALL_VERSIONS, ServerConfig, crypto};
use kvorum_tls::{
    CertificateDir, ClientTls, HandshakeErrorKind as Kind, Protocol, ServerTls, TlsAcceptor,
    is_handshake,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{DAY, Dir, HOST, NAMES, assert_says, block_on, connect, pipe};

fn with_certificate() -> Dir {
    let dir = Dir::new();
    CertificateDir::open(dir.path("")).unwrap().issue_server(&[HOST], DAY).unwrap();
    dir
}

#[test]
fn the_application_protocol_is_negotiated() {
    let dir = with_certificate();
    let (client, server) = (dir.client("ca.crt"), dir.server("tls"));
    let negotiate = |offered, accepted| {
        let (near, far) = pipe();
        let (call, serve) =
            (client.connect(HOST, offered, near), server.acceptor(accepted).accept(far));
        let stream = block_on(async { tokio::join!(call, serve) }).0;
        stream.map(|stream| stream.get_ref().1.alpn_protocol().unwrap_or_default().to_vec())
    };
    assert_eq!(negotiate(Protocol::Grpc, Protocol::Grpc).unwrap(), b"h2");
    assert_eq!(negotiate(Protocol::Http1, Protocol::Grpc).unwrap(), b"http/1.1");
    assert_eq!(negotiate(Protocol::Http1, Protocol::Http1).unwrap(), b"http/1.1");
    assert_eq!(negotiate(Protocol::Other, Protocol::Grpc).unwrap(), b"");
    assert_says(negotiate(Protocol::Grpc, Protocol::Http1).unwrap_err(), &["check the port"]);
}

#[test]
fn a_server_without_tls_is_recognised_by_whatever_it_does() {
    let client = with_certificate().client("ca.crt");
    let http2_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    for response in [&b""[..], b"HTTP/1.1 400 Bad Request\r\n\r\n", &http2_settings] {
        let (near, mut far) = pipe();
        let serve = async move {
            assert!(is_handshake(far.read_u8().await.unwrap()));
            far.write_all(response).await.unwrap();
        };
        let call = client.connect(HOST, Protocol::Grpc, near);
        let error = block_on(async { tokio::join!(call, serve) }).0.unwrap_err();
        assert_eq!(error.kind(), Kind::NotTls);
        assert_says(error, &["does not speak TLS", "--tls-dir", "--tls-ca"]);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_client_certificate_is_optional_and_names_a_user_if_it_is_trusted() {
    let dir = Dir::with_openssl();
    dir.issue("tls", "ca", &format!("{NAMES}\nextendedKeyUsage=serverAuth"));
    dir.self_signed("users", "");
    dir.issue("shop", "users", "extendedKeyUsage=clientAuth");
    dir.issue("stranger", "ca", "extendedKeyUsage=clientAuth");
    let server = ServerTls::load(dir.pair("tls"), Some(dir.path("users.crt"))).unwrap();
    let client = |name| ClientTls::with_ca_file(&dir.path("ca.crt"), Some(&dir.pair(name)));
    let name_of = |name| connect(&client(name).unwrap(), HOST, &server);

    assert_eq!(connect(&dir.client("ca.crt"), HOST, &server).unwrap(), None);
    assert_eq!(name_of("shop").unwrap().as_deref(), Some("shop"));
    let without_ca = connect(&client("shop").unwrap(), HOST, &dir.server("tls"));
    assert_eq!(without_ca.unwrap(), None);
    assert_eq!(name_of("stranger").unwrap_err().kind(), Kind::Refused);
    assert_says(client("tls").unwrap_err(), &["tls.crt is not for client use"]);
    dir.sign("shop", "users", "extendedKeyUsage=clientAuth", -1);
    assert_says(name_of("shop").unwrap_err(), &["refused our certificate as expired"]);

    dir.openssl("req -new -key shop.key -subj /CN=shop/CN=root -out request");
    dir.openssl(
        "x509 -req -in request -CA users.crt -CAkey users.key -extfile extensions -out shop.crt",
    );
    assert_eq!(name_of("shop").unwrap(), None, "two common names");
}

#[test]
fn a_trusted_certificate_is_worthless_without_its_key() {
    let dir = with_certificate();
    let provider = Arc::new(crypto::aws_lc_rs::default_provider());
    for (cert, key, is_accepted) in [
        ("tls.crt", "tls.key", true),
        ("tls.crt", "ca.key", false),
        ("ca.crt", "ca.key", true),
        ("ca.crt", "tls.key", false),
    ] {
        for version in ALL_VERSIONS {
            let chain = vec![CertificateDer::from_pem_file(dir.path(cert)).unwrap()];
            let signer = PrivateKeyDer::from_pem_file(dir.path(key)).unwrap();
            let signer = provider.key_provider.load_private_key(signer).unwrap();
            let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, signer));
            let config = ServerConfig::builder_with_provider(Arc::clone(&provider));
            let config = config.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
            let server = TlsAcceptor::from(Arc::new(config.with_cert_resolver(Arc::new(resolver))));
            let (client, (near, far)) = (dir.client("ca.crt"), pipe());
            let call = client.connect(HOST, Protocol::Other, near);
            let outcome = block_on(async { tokio::join!(call, server.accept(far)) }).0;
            assert_eq!(outcome.is_ok(), is_accepted, "{cert} with {key} in {version:?}");
        }
    }
}
