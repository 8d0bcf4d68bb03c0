//! The Helm chart's pods, as plain processes. No Kubernetes is involved.

mod acceptance;
mod chart;
mod manual;
mod pods;
mod schema;

use serde_json::Value;

use self::chart::SECURED;
use self::pods::{DOMAIN, Pods};
use crate::harness::{Bucket, Secrets, WAIT_TIMEOUT, assert_success, binary, finish, wait_for};

fn status(pods: &Pods, ordinal: usize) -> Value {
    serde_json::from_str(&pods.kvctl(ordinal, "status -o json")).unwrap()
}

/// Waits until every pod sees all pods healthy and holding data. Returns the id of their cluster.
fn settle(pods: &Pods) -> Value {
    let cluster = status(pods, 0)["cluster"].take();
    for ordinal in pods.ordinals() {
        wait_for(&format!("pod {ordinal} sees a healthy cluster of all pods"), || {
            let status = status(pods, ordinal);
            assert_eq!(status["cluster"], cluster, "pod {ordinal} is in another cluster");
            let members = status["members"].as_array().unwrap().iter();
            let serving = members.filter(|it| it["state"] == "up" && it["partitions"] != 0);
            let is_stable =
                status["phase"] == "stable" && serving.count() == pods.ordinals().count();
            (is_stable && pods.try_kvctl(ordinal, "health").status.success()).then_some(())
        });
    }
    cluster
}

/// The credentials of `kvctl` in a pod of a secured cluster.
const ADMIN: &str =
    "--tls-ca /etc/kvorum/tls/ca.crt --cluster-key-file /etc/kvorum/key/cluster.key";

/// Starts a cluster with the Secrets of the plain manifests, and waits until it is healthy.
fn start_secured(replicas: usize) -> Option<Pods> {
    let mut pods = Pods::new(&format!(
        "replicas={replicas},bootstrap.nodes={replicas},bootstrap.replication={replicas},\
         open=false,{SECURED}"
    ))?;
    let secrets = Secrets::new();
    let hosts = [format!("*.kvorum-peers.{DOMAIN}"), format!("kvorum.{DOMAIN}")];
    secrets.renew(&[&hosts[0], &hosts[1]], 100 * WAIT_TIMEOUT);
    for (secret, entries) in
        [("kvorum-key", &["cluster.key"][..]), ("kvorum-tls", &["tls.crt", "tls.key", "ca.crt"])]
    {
        for entry in entries {
            pods.set_secret(secret, entry, std::fs::read(secrets.path(entry)).unwrap());
        }
    }
    pods.scale(replicas);
    wait_for("the cluster is healthy", || {
        pods.try_kvctl(0, &format!("{ADMIN} health")).status.success().then_some(())
    });
    Some(pods)
}

/// Waits until the pod's own store has the key `greeting`.
fn wait_for_replica(pods: &Pods, ordinal: usize) {
    wait_for(&format!("pod {ordinal} has the key"), || {
        let why = pods.try_kvctl(ordinal, "why greeting -o json").stdout;
        let why: Value = serde_json::from_slice(&why).ok()?;
        let mut replicas = why["replicas"].as_array().unwrap().iter();
        let own = replicas.find(|it| it["name"] == format!("kvorum-{ordinal}"))?;
        (own["found"] == true).then_some(())
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_cluster_survives_new_addresses_and_a_lost_volume() {
    let Some(mut pods) = Pods::new("console.hosts={db.example}") else { return };
    pods.start(0);
    wait_for("the first pod is live", || pods.passes(0, "livenessProbe").then_some(()));
    assert!(!pods.passes(0, "readinessProbe"));
    pods.scale(3);
    let cluster = settle(&pods);
    pods.kvctl(0, "put greeting hello -w all");
    assert_eq!(pods.exchange(1, "redis", "PING\r\nQUIT\r\n").unwrap(), "+PONG\r\n+OK\r\n");
    for (port, command, advertised) in [
        ("redis-sentinel", "SENTINEL GET-MASTER-ADDR-BY-NAME db0", "$4\r\n6379"),
        ("redis-sentinel", "SENTINEL SENTINELS db0", "$4\r\nport\r\n$5\r\n26379"),
        ("redis-cluster", "CLUSTER SLOTS", ":7000"),
    ] {
        wait_for(&format!("{command} names a pod"), || {
            let reply = pods.exchange(1, port, &format!("{command}\r\nQUIT\r\n"))?;
            reply.contains(&format!(".kvorum-peers.{DOMAIN}\r\n{advertised}\r\n")).then_some(())
        });
    }
    let console = |host: &str| pods.http_status(2, "http", host, "/api/whoami").unwrap();
    for host in ["localhost:7402", &format!("kvorum-console.{DOMAIN}:7402"), "db.example"] {
        assert_eq!(console(host), 200, "{host}");
    }
    assert_eq!(console("other.example"), 421);

    pods.scale(0);
    pods.scale(3);
    assert_eq!(settle(&pods), cluster);
    assert_eq!(pods.kvctl(2, "get greeting -r all").trim(), "hello");

    pods.stop(0);
    pods.delete_volume(0);
    pods.scale(3);
    wait_for_replica(&pods, 0);
    assert_eq!(settle(&pods), cluster);
    assert_eq!(status(&pods, 1)["members"].as_array().unwrap().len(), 3);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_new_pod_is_ready_once_all_live_peers_reach_it_and_stays_ready_without_them() {
    let Some(mut pods) = Pods::new("replicas=3") else { return };
    pods.scale(3);
    pods.stop(2);
    pods.start(2);
    let stays_unready = |reason: &str| {
        wait_for(reason, || {
            assert!(!pods.passes(2, "readinessProbe"), "a peer still has the old address");
            pods.exchange(2, "http", "GET /readyz HTTP/1.0\r\n\r\n")?.contains(reason).then_some(())
        });
    };
    stays_unready("no other member has reached");
    pods.publish_to(1);
    stays_unready("kvorum-0 has not reached");
    pods.stop(0);
    wait_for("a stopped peer is not awaited", || pods.passes(2, "readinessProbe").then_some(()));
    pods.stop(1);
    wait_for("the survivor has no quorum", || {
        (pods.http_status(2, "http", "localhost", "/readyz?quorum")? == 503).then_some(())
    });
    assert!(pods.passes(2, "readinessProbe"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn scaling_down_needs_a_decommission_and_status_says_so() {
    let Some(mut pods) = Pods::new("replicas=4") else { return };
    let words = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    pods.scale(4);
    let cluster = settle(&pods);
    pods.kvctl(0, "put greeting hello -w all");
    let epoch = status(&pods, 0)["epoch"].take();

    pods.scale(3);
    wait_for("status advises a decommission", || {
        let text = words(pods.kvctl(0, "status"));
        text.contains("run `kvctl node leave kvorum-3 --wait` first").then_some(())
    });
    assert_eq!(status(&pods, 0)["epoch"], epoch, "stopping a pod changed the layout");

    pods.scale(4);
    settle(&pods);
    pods.kvctl(0, "node leave kvorum-3 --wait");
    pods.scale(3);
    assert_eq!(settle(&pods), cluster);
    assert!(!words(pods.kvctl(0, "status")).contains("node leave"));
    assert_eq!(pods.kvctl(1, "get greeting -r all").trim(), "hello");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_single_pod_grows_and_does_not_bootstrap_again_without_its_volume() {
    let Some(mut pods) = Pods::new("replicas=1,bootstrap.nodes=1") else { return };
    pods.scale(1);
    pods.kvctl(0, "put greeting hello");
    let cluster = status(&pods, 0)["cluster"].take();
    pods.scale(3);
    assert_eq!(settle(&pods), cluster);

    // The others still have the only seed's old address in their DNS caches.
    pods.stop(0);
    pods.delete_volume(0);
    let logged = pods.log(0).len();
    pods.start(0);
    wait_for("the seed waits for the others", || {
        assert!(!pods.passes(0, "readinessProbe"), "it bootstrapped a second cluster");
        pods.log(0)[logged..].contains("no cluster yet").then_some(())
    });
    pods.scale(3);
    wait_for_replica(&pods, 0);
    assert_eq!(settle(&pods), cluster);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn two_pods_and_their_backups_are_secured_by_their_secrets() {
    let Some(pods) = start_secured(2) else { return };
    for ordinal in pods.ordinals() {
        let anonymous = pods.try_kvctl(ordinal, "--tls-ca /etc/kvorum/tls/ca.crt status");
        assert_eq!(anonymous.status.code(), Some(4), "{anonymous:?}");
    }
    pods.kvctl(1, &format!("{ADMIN} put greeting hello -w all"));
    // The kubelet has neither a token nor TLS.
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        assert!(pods.passes(1, probe), "{probe}");
    }

    // It gets as far as its second check, which two nodes cannot pass.
    let refusal = pods.run_job(&chart::upgrade_gate(SECURED)).unwrap_err();
    assert!(refusal.contains("do not stop kvorum-0"), "{refusal}");

    let job = chart::cron_job(&format!(
        "{SECURED},backup.location=/backups,backup.claim=disk,backup.keySecret=backup-key,\
         backup.credentialsSecret=backup,backup.keepWithin=1ms,backup.keepDaily=0,\
         backup.allowShortRetention=true"
    ));
    pods.set_secret("backup-key", "backup.key", "ab".repeat(32));
    pods.set_secret("backup", "KVORUM_TOKEN", "");
    assert!(pods.run_job(&job).is_err(), "the job needs no token");
    let token = pods.kvctl(0, &format!("{ADMIN} user create backup --admin"));
    pods.set_secret("backup", "KVORUM_TOKEN", token);
    wait_for("the job succeeds", || {
        pods.run_job(&job).inspect_err(|error| println!("{error}")).ok()
    });
    pods.run_job(&job).unwrap();
    let read = |action: &str| {
        let mut command = binary("kvctl");
        command.args(["-o", "json", "backup", action]).arg(pods.claim("disk"));
        command.arg("--key-file").arg(pods.secret("backup-key").join("backup.key"));
        serde_json::from_slice::<Value>(&finish(command).stdout).unwrap()
    };
    assert_eq!(read("list")["backups"].as_array().unwrap().len(), 1, "it did not prune");
    assert_eq!(read("export")["value"], "hello");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_plain_cron_job_backs_up_to_the_bucket_in_its_secret() {
    let Some(pods) = start_secured(1) else { return };
    let bucket = Bucket::create();
    pods.kvctl(0, &format!("{ADMIN} put greeting hello"));
    let token = pods.kvctl(0, &format!("{ADMIN} user create backup --admin"));
    pods.set_secret("kvorum-backup", "KVORUM_TOKEN", token);
    let mut export = binary("kvctl");
    bucket.configure(export.args(["backup", "export", &bucket.location()]));
    for (name, value) in export.get_envs() {
        if let Some(value) = value {
            pods.set_secret("kvorum-backup", name.to_str().unwrap(), value.as_encoded_bytes());
        }
    }
    pods.set_secret("kvorum-backup", "KVORUM_BACKUP_LOCATION", bucket.location());
    pods.run_job(&chart::plain_cron_job()).unwrap();
    let output = finish(export);
    assert_success(&output, "export");
    assert!(String::from_utf8_lossy(&output.stdout).contains("hello"));
}
