use std::time::Duration;

use kvorum_tls::{CertificateDir, PeerTls};

use super::*;
use crate::peer::cluster_key::ClusterKey;
use crate::peer::credentials::{PeerCredentials, TlsSource};

const KEY: ClusterKey = ClusterKey([1; 32]);

fn trust(keys: &[ClusterKey], source: TlsSource, stage: Stage) -> Trust {
    Trust { stage, ..PeerCredentials::new(keys.to_vec(), source).unwrap().trust() }
}

#[test]
fn a_node_with_a_key_accepts_keyless_peers_only_while_the_cluster_is_open() {
    for (stage, expected) in [
        (Stage::Unknown, Err(Rejection::Unsealed)),
        (Stage::Open, Ok(())),
        (Stage::TlsRequired, Err(Rejection::Unsealed)),
    ] {
        assert_eq!(
            trust(&[KEY], TlsSource::ClusterKeys, stage).check_plaintext(),
            expected,
            "{stage:?}"
        );
    }
}

#[test]
fn a_node_with_only_a_certificate_accepts_plaintext_only_while_the_cluster_is_open() {
    let directory = tempfile::tempdir().unwrap();
    let ca = CertificateDir::open(directory.path()).unwrap();
    let issued = ca.issue_server(&["localhost"], Duration::from_secs(3600)).unwrap();
    let tls = PeerTls::from_files(issued.files().clone(), ca.ca_file()).unwrap();
    let at = |stage| trust(&[], TlsSource::Files(tls.clone(), "tls.crt".into()), stage);
    for closed in [at(Stage::Unknown), at(Stage::TlsRequired)] {
        assert_eq!(closed.check_plaintext(), Err(Rejection::NoCertificate));
    }
    let open = at(Stage::Open);
    assert_eq!(open.check_plaintext(), Ok(()));
}

#[test]
fn a_users_certificate_from_the_same_ca_is_not_a_nodes() {
    use kvorum_tls::rustls::pki_types::pem::PemObject;
    let (directory, hour) = (tempfile::tempdir().unwrap(), Duration::from_secs(3600));
    let ca = CertificateDir::open(directory.path()).unwrap();
    let node = ca.issue_server(&["localhost"], hour).unwrap();
    let user = ca.issue_client("shop", hour).unwrap();
    let tls = PeerTls::from_files(node.files().clone(), ca.ca_file()).unwrap();
    let trust = trust(&[], TlsSource::Files(tls, "tls.crt".into()), Stage::TlsRequired);
    let check = |path| trust.check_chain(&[CertificateDer::from_pem_file(path).unwrap()]);
    assert_eq!(check(node.files().cert()), Ok(()));
    assert_eq!(check(user.files().cert()), Err(Rejection::Untrusted));
}

#[test]
fn a_node_without_credentials_accepts_only_its_like() {
    for stage in [Stage::Unknown, Stage::Open] {
        let trust = trust(&[], TlsSource::None, stage);
        assert_eq!(trust.check_plaintext(), Ok(()));
        assert_eq!(trust.check_chain(&[]), Err(Rejection::NoKeyHere));
    }
}

#[test]
fn the_requirement_is_never_lifted() {
    assert_eq!(Stage::TlsRequired.after(None), Stage::TlsRequired);
    assert_eq!(Stage::Open.after(None), Stage::Unknown);
}

#[test]
fn a_protected_peer_port_refuses_keyless_peers_even_while_the_cluster_is_open() {
    let trust = Trust { is_protected: true, ..trust(&[KEY], TlsSource::ClusterKeys, Stage::Open) };
    assert_eq!(trust.check_plaintext(), Err(Rejection::Unsealed));
}
