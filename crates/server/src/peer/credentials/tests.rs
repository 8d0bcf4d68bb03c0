use kvorum_tls::CertificateDir;

use super::*;

#[test]
fn tokens_follow_the_key_file_and_an_invalid_file_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key");
    let keys = vec![ClusterKey([0x11; 32])];
    let credentials = PeerCredentials::new(keys, TlsSource::ClusterKeys).unwrap();
    let reload = |lines: &[&str]| {
        std::fs::write(&path, lines.iter().map(|it| it.repeat(64) + "\n").collect::<String>())
            .unwrap();
        let is_valid = credentials.reload_keys(&path).is_ok();
        let accepts = |byte| credentials.accepts_token(&Token::from_cluster_key(&[byte; 32]));
        (is_valid, [0x11, 0x22].map(accepts), credentials.generation())
    };
    assert_eq!(reload(&["1"]), (true, [true, false], 0));
    assert_eq!(reload(&["1", "2"]), (true, [true, true], 1));
    assert_eq!(reload(&["2", "x"]), (false, [true, true], 1));
    assert_eq!(reload(&[]), (false, [true, true], 1));
    assert_eq!(reload(&["2"]), (true, [false, true], 2));
    assert!(!format!("{credentials:?}").contains("34"), "0x22 must not be shown");
}

#[test]
fn a_certificate_is_warned_of_before_and_after_it_expires() {
    let (directory, day) = (tempfile::tempdir().unwrap(), Duration::from_secs(24 * 60 * 60));
    let ca = CertificateDir::open(directory.path()).unwrap();
    let issued = ca.issue_server(&["localhost"], day * 100).unwrap();
    let warning = |days| {
        certificate_warning(Path::new("F"), issued.certificate(), SystemTime::now() + day * days)
    };
    assert_eq!(warning(50), None);
    assert!(warning(99).unwrap().contains("F expires at"));
    assert!(warning(101).unwrap().contains("F (--peer-tls-cert) expired at"));
}
