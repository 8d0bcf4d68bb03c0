//! Two live processes with one identity.

use std::time::{Duration, Instant};

use crate::harness::{Cluster, WAIT_TIMEOUT, kvctl};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_copy_of_a_running_node_is_fenced_and_the_original_keeps_serving() {
    let cluster = Cluster::start(3, &[]);
    cluster.run("n1", &["put", "k", "v"]);
    let (original, temp) = (cluster.node("n2"), tempfile::tempdir().unwrap());
    let data = temp.path().join("copy");
    original.copy_data(&data);
    // Copying pauses the original, which must not be presumed dead.
    cluster.wait_until_up(3);
    let copy = original.launch_duplicate(data);
    let began = Instant::now();
    let (mut round, mut fenced_at) = (0, None);
    while fenced_at.is_none_or(|at: Instant| at.elapsed() < Duration::from_secs(2)) {
        round += 1;
        let key = format!("k{round}");
        for node in ["n1", "n2", "n3"] {
            cluster.run(node, &["put", &key, node]);
            assert_eq!(cluster.run(node, &["get", &key]), format!("{node}\n"));
        }
        // The copy's port may not be open yet. Once it is, the copy rejects requests.
        let served = kvctl(&copy.client, &["get", "k", "-r", "one", "--timeout", "1s"], b"");
        assert_eq!(served.status.code(), Some(3), "{}", String::from_utf8_lossy(&served.stderr));
        if fenced_at.is_none() && copy.log().contains("this one has stopped serving") {
            fenced_at = Some(Instant::now());
        }
        assert!(fenced_at.is_some() || began.elapsed() < WAIT_TIMEOUT, "{}", copy.log());
    }
    assert!(
        original
            .log()
            .contains("a process that started later is using or has used this node's identity")
    );
    assert!(copy.http("/readyz").starts_with("HTTP/1.1 503"));
    let refused = kvctl(&copy.client, &["put", "k", "x"], b"");
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(message.contains("an older process is running with this node's identity"), "{message}");
    cluster.wait_until_up(3);
    assert_eq!(cluster.node("n2").metric("kvorum_in_doubt"), 0.0);
}
