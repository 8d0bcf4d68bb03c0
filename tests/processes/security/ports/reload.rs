//! A node follows its certificate files while it runs, and warns about what clients would refuse.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;

use super::{SMALL, handshake, put, require_tools, session, stdout};
use crate::harness::{Cluster, Secrets, WAIT_TIMEOUT, block_on, wait_for};

const FILES: [&str; 2] = ["tls.crt", "tls.key"];
const EXPIRY: &str = "kvorum_certificate_expiry_timestamp_seconds";

/// Updates a mounted secret as the kubelet does: by swapping the link `..data` to a new directory.
fn mount(volume: &Path, version: &str, secrets: &Secrets) {
    fs::create_dir(volume.join(version)).unwrap();
    for name in FILES {
        let path = volume.join(version).join(name);
        fs::copy(secrets.path(name), &path).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o640)).unwrap();
    }
    symlink(version, volume.join("..data_tmp")).unwrap();
    fs::rename(volume.join("..data_tmp"), volume.join("..data")).unwrap();
}

/// The output of `kvctl status`, with wrapped lines joined.
fn status(cluster: &Cluster) -> String {
    cluster.run("n1", &["status"]).replace("\n  ", " ")
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn new_files_reach_new_connections_without_a_restart() {
    // Each has its own CA, so a handshake shows which certificate is in use.
    let [first, second, third] = [(); 3].map(|()| Secrets::new());
    let temp = tempfile::tempdir().unwrap();
    let volume = temp.path();
    mount(volume, "..1", &first);
    for name in FILES {
        symlink(format!("..data/{name}"), volume.join(name)).unwrap();
    }
    let flags = ["--tls-dir", volume.to_str().unwrap(), "--replication", "1"];
    let cluster = Cluster::start(1, &[&SMALL[..], &flags].concat());
    let node = cluster.node("n1");
    let serves = |secrets: &Secrets| block_on(handshake(node, &secrets.ca)).is_some();

    block_on(async {
        let mut old = session(node, &first.ca).await;
        mount(volume, "..2", &second);
        fs::remove_dir_all(volume.join("..1")).unwrap();
        let replaced = async {
            while handshake(node, &second.ca).await.is_none() {
                put(&mut old, "during", vec![1]).await;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, replaced).await.unwrap();
        put(&mut old, "after", vec![1]).await;
    });
    assert!(!serves(&first));
    assert!(!status(&cluster).contains("expires"));

    // The certificate comes before its key. It is backdated by an hour, so its end is near.
    let left = Duration::from_mins(10);
    third.renew(&["127.0.0.1"], left);
    let expires = (SystemTime::now() + left).duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    let replace = |name| {
        fs::copy(third.path(name), volume.join("new")).unwrap();
        fs::rename(volume.join("new"), volume.join("..2").join(name)).unwrap();
    };
    let count = |text| node.log().matches(text).count();
    let earlier = count("stays in use");
    replace("tls.crt");
    wait_for("the mismatch is logged", || (count("stays in use") > earlier).then_some(()));
    for signals in 1..=3 {
        node.process.as_ref().unwrap().signal(Signal::HUP);
        wait_for("the signal is logged", || (count("SIGHUP") == signals).then_some(()));
        assert!(serves(&second));
    }
    replace("tls.key");
    wait_for("the new pair is in use", || serves(&third).then_some(()));
    assert_eq!(count("stays in use"), earlier + 1, "{}", node.log());

    wait_for("the expiry is logged", || (count("tls.crt expires at") == 1).then_some(()));
    let status = status(&cluster);
    assert!(status.contains("n1: the certificate") && status.contains("expires at"), "{status}");
    assert!((node.metric(EXPIRY) - expires).abs() < 60.0);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_certificate_without_names_causes_a_warning_with_the_advertised_address() {
    require_tools();
    let temp = tempfile::tempdir().unwrap();
    let [cert, key] = FILES.map(|name| temp.path().join(name).display().to_string());
    let request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"];
    stdout("openssl", &[&request[..], &["-out", &cert, "-keyout", &key]].concat());
    let cluster =
        Cluster::start(1, &[&SMALL[..], &["--tls-cert", &cert, "--tls-key", &key]].concat());
    for text in [cluster.node("n1").log(), status(&cluster)] {
        assert!(text.contains("no subject alternative name"), "{text}");
        assert!(text.contains("the advertised address 127.0.0.1\n"), "{text}");
    }
}
