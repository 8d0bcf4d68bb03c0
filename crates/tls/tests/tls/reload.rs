//! Files that change while a server runs.

use std::fs;
use std::os::unix::fs::symlink;

use kvorum_tls::{CertificateDir, ClientTls, IdentityFiles, Reload, ServerTls};

use crate::support::{DAY, Dir, HOST, NAMES, assert_says, connect};

#[track_caller]
pub(crate) fn assert_fails_once(reload: impl Fn() -> Reload, phrase: &str) {
    match reload() {
        Reload::Failed(error) => assert_says(error, &[phrase]),
        other => panic!("{other:?}"),
    }
    assert!(matches!(reload(), Reload::Unchanged), "a problem is reported once");
}

#[test]
fn a_swapped_symbolic_link_is_followed() {
    let dir = Dir::new();
    for version in ["old", "new"] {
        CertificateDir::open(dir.path(version)).unwrap().issue_server(&[HOST], DAY).unwrap();
    }
    // The layout of a Kubernetes secret.
    symlink("old", dir.path("..data")).unwrap();
    for name in ["tls.crt", "tls.key"] {
        symlink(format!("..data/{name}"), dir.path(name)).unwrap();
    }
    let server = ServerTls::load(IdentityFiles::in_dir(dir.path("")).unwrap(), None).unwrap();
    let trusts =
        || ["old/ca.crt", "new/ca.crt"].map(|ca| connect(&dir.client(ca), HOST, &server).is_ok());
    assert!(matches!(server.reload(), Reload::Unchanged));
    symlink("new", dir.path("..next")).unwrap();
    fs::rename(dir.path("..next"), dir.path("..data")).unwrap();
    assert_eq!(trusts(), [true, false]);
    assert!(matches!(server.clone().reload(), Reload::Replaced));
    assert_eq!(trusts(), [false, true]);
    assert!(matches!(server.reload(), Reload::Unchanged));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_old_pair_stays_until_a_valid_one_is_complete() {
    let dir = Dir::with_openssl();
    dir.issue("tls", "ca", NAMES);
    dir.issue("next", "ca", NAMES);
    let (server, client) = (dir.server("tls"), dir.client("ca.crt"));
    let assert_stays = |name: &str, phrase| {
        assert_fails_once(|| server.reload(), phrase);
        assert_eq!(server.certificate().common_name(), Some(name));
        connect(&client, HOST, &server).unwrap();
    };
    dir.concat("tls.crt", &["next.crt"]);
    assert_stays("tls", "tls.key is not the key");
    dir.concat("tls.key", &["next.key"]);
    assert!(matches!(server.reload(), Reload::Replaced));
    dir.concat("tls.key", &["ca.key"]);
    assert_stays("next", "tls.key is not the key");
    fs::remove_file(dir.path("tls.key")).unwrap();
    assert_stays("next", "cannot read");
    dir.concat("tls.key", &["next.key"]);
    dir.sign("tls", "ca", NAMES, -1);
    assert_stays("next", "tls.crt expired at");
}

#[test]
fn the_client_ca_is_reloaded_too() {
    let dir = Dir::new();
    let [old, new] = ["old", "new"].map(|name| CertificateDir::open(dir.path(name)).unwrap());
    let files = old.issue_server(&[HOST], DAY).unwrap().files().clone();
    let clients = [&old, &new].map(|ca| {
        let issued = ca.issue_client("shop", DAY).unwrap();
        ClientTls::with_ca_file(&old.ca_file(), Some(issued.files())).unwrap()
    });
    dir.concat("users.pem", &["old/ca.crt"]);
    let server = ServerTls::load(files, Some(dir.path("users.pem"))).unwrap();
    let accepts = || clients.each_ref().map(|client| connect(client, HOST, &server).is_ok());
    assert_eq!(accepts(), [true, false]);
    for (cas, expected) in
        [(&["old/ca.crt", "new/ca.crt"][..], [true, true]), (&["new/ca.crt"], [false, true])]
    {
        dir.concat("users.pem", cas);
        assert!(matches!(server.reload(), Reload::Replaced));
        assert_eq!(accepts(), expected);
    }
}
