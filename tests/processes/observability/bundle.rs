//! `kvctl debug-bundle`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use crate::harness::{
    Cluster, Secrets, assert_success, binary, block_on, client, finish, for_each, wait_for,
};

const KEY: &str = "patient-4711";
const VALUE: &str = "confidential-diagnosis";

pub(crate) fn unpack(path: &str) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(path).unwrap()));
    let mut files = BTreeMap::new();
    for entry in archive.entries().unwrap() {
        let (mut entry, mut content) = (entry.unwrap(), String::new());
        entry.read_to_string(&mut content).unwrap();
        let path = entry.path().unwrap();
        files.insert(path.strip_prefix("kvorum-debug").unwrap().display().to_string(), content);
    }
    files
}

/// The parts that the manifest lists as missing, with their nodes.
fn missing(files: &BTreeMap<String, String>) -> Vec<String> {
    let manifest: Value = serde_json::from_str(&files["manifest.json"]).unwrap();
    let part = |it: &Value| {
        assert_ne!(it["reason"], "", "{it}");
        format!("{} {}", it["what"].as_str().unwrap(), it["node"].as_str().unwrap_or("all"))
    };
    manifest["missing"].as_array().unwrap().iter().map(part).collect()
}

#[test]
fn a_bundle_of_a_degraded_secure_cluster_names_its_gaps_and_has_no_secrets_or_data() {
    let secrets = Secrets::new();
    let flags = [&secrets.node_flags()[..], &["--partitions", "16"]].concat();
    let mut cluster = Cluster::start(3, &flags);
    let admin = cluster.run("n1", &secrets.as_admin(&["user", "create", "root", "--admin"]));
    let watcher = cluster.run("n1", &secrets.as_admin(&["user", "create", "eye", "--monitor"]));
    // Every member has to be up for this, and `security require` depends on it.
    wait_for("the nodes require TLS of each other", || {
        (cluster.node("n1").metric("kvorum_peer_tls_required") == 1.0).then_some(())
    });
    cluster.node_mut("n3").kill();
    // The key is hot, and has hints.
    wait_for("the key is hot", || {
        block_on(async {
            let client = client(&cluster, &["n1"]);
            let put = |_| {
                let client = client.clone();
                async move { drop(client.put(KEY, VALUE).await) }
            };
            for_each(0..1000, 64, put).await;
        });
        cluster.run("n1", &["hotkeys"]).contains(KEY).then_some(())
    });
    let require = secrets.as_admin(&["security", "require", "--force"]);
    wait_for("users are required", || cluster.kvctl("n1", &require).status.success().then_some(()));

    let file = cluster.path("debug.tar.gz").display().to_string();
    let endpoints = format!("{},{}", cluster.node("n3").client, cluster.node("n1").client);
    let bundle = |token: &str, flags: &[&str]| {
        let mut command = binary("kvctl");
        command.args(secrets.with_tls(&["-e", &endpoints, "debug-bundle", &file])).args(flags);
        command.args(["--timeout", "30s"]).env("KVORUM_TOKEN", token.trim());
        finish(command)
    };
    // A member that takes over a second to report is a gap too.
    let output = wait_for("a bundle has all parts of n1 and n2", || {
        let _ = fs::remove_file(&file);
        let output = bundle(&admin, &[]);
        assert_success(&output, "the first bundle");
        let is_late = |gap: &String| gap.ends_with(" n1") || gap.ends_with(" n2");
        (!missing(&unpack(&file)).iter().any(is_late)).then_some(output)
    });
    let notes = String::from_utf8(output.stderr).unwrap();
    assert!(notes.contains("cannot collect the diagnostics of n3: "), "{notes}");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let files = unpack(&file);
    assert_eq!(missing(&files), ["hints n3", "stats n3", "diagnostics n3"]);
    for (path, text) in [
        ("status.json", "\"n3\""),
        ("health.json", "\"healthy\""),
        ("cluster.json", "\"voter\": true"),
        ("layout.json", "\"partitions\": 16"),
        ("keyspaces.json", "\"default\""),
        ("hints.json", "\"silent\""),
        ("stats.json", "writes_per_second"),
        ("nodes/n1/metrics.txt", "kvorum_requests_total"),
        ("nodes/n2/settings.toml", &cluster.node("n2").client),
        ("nodes/n2/events.json", "started"),
        ("nodes/n2/view.json", "\"n3\""),
    ] {
        assert!(files[path].contains(text), "{path} lacks {text}: {}", files[path]);
    }

    let mut forbidden = vec![KEY.to_owned(), VALUE.to_owned(), "PRIVATE KEY".to_owned()];
    forbidden.extend([KEY, VALUE].map(|text| STANDARD.encode(text).replace('=', "")));
    forbidden.extend([&admin, &watcher].map(|it| it.trim().rsplit('_').next().unwrap().to_owned()));
    for path in [secrets.cluster_key.clone(), secrets.path("tls.key"), secrets.path("ca.key")] {
        let text = fs::read_to_string(path).unwrap();
        forbidden.extend(text.lines().filter(|line| line.len() >= 16).map(str::to_owned));
    }
    for (path, content) in &files {
        for secret in &forbidden {
            assert!(!content.contains(secret), "{path} contains {secret}");
        }
    }

    let refused = bundle(&admin, &[]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--force"), "{refused:?}");
    assert_eq!(unpack(&file), files);

    assert_success(&bundle(&watcher, &["--force"]), "a bundle without the right `admin`");
    assert!(missing(&unpack(&file)).contains(&"diagnostics all".to_owned()));

    cluster.node_mut("n2").kill();
    let parts = ["hints", "stats", "diagnostics"];
    let expected = parts.map(|what| [format!("{what} n2"), format!("{what} n3")]).concat();
    // n1 reuses the members' answers for a second.
    let (output, files) = wait_for("a bundle lacks exactly the parts of n2 and n3", || {
        let output = bundle(&admin, &["--force", "-o", "json"]);
        assert_success(&output, "a bundle without a quorum");
        let files = unpack(&file);
        (missing(&files) == expected).then_some((output, files))
    });
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap()["nodes"], json!(["n1"]));

    cluster.node_mut("n1").kill();
    assert_eq!(bundle(&admin, &["--force"]).status.code(), Some(3));
    assert_eq!(unpack(&file), files, "a failed attempt keeps the previous bundle");
}
