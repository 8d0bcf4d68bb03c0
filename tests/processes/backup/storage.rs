//! Reaching a bucket: endpoints, TLS, credentials, outages and servers that lack features.

use std::net::TcpListener;
use std::process::{Command, Output};

use super::harness::{Place, assert_same, content, fill, id_of, json_of, stderr};
use crate::harness::{Bucket, Cluster, Rclone, S3Proxy, binary, finish};

/// `kvctl -o json WORDS LOCATION` for a cluster of one node.
fn kvctl(cluster: &Cluster, words: &str, location: &str) -> Command {
    let mut command = binary("kvctl");
    command.args(["-e", &cluster.nodes[0].client, "-o", "json"]);
    command.args(words.split(' ')).arg(location);
    command
}

/// Asserts that a command failed with `code` and one line that contains `hint`.
#[track_caller]
fn assert_fails(output: &Output, code: i32, hint: &str) {
    let message = stderr(output);
    assert_eq!((output.status.code(), message.lines().count()), (Some(code), 1), "{message}");
    assert!(message.contains(hint), "{message}");
    assert!(!message.contains("secret-key") && !message.contains('<'), "{message}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_private_endpoint_gets_only_plain_path_style_requests() {
    let bucket = Bucket::create();
    let cluster = Cluster::start(1, &["--partitions", "16"]);
    fill(&cluster, "default", 0..200, 2000, 0);
    let proxy = S3Proxy::with_tls(&bucket, &cluster.path("ca"));
    let ca = cluster.path("ca/ca.crt");
    // Its name needs escaping in URLs and signatures.
    let location = format!("{}/a b+ü%", bucket.location());
    let command = |words: &str| {
        let mut command = kvctl(&cluster, words, &location);
        proxy.configure(&mut command);
        command
    };

    assert_fails(&finish(command("backup create")), 3, "--s3-ca");
    assert!(proxy.requests().is_empty());

    // Flags override variables.
    for words in ["backup create", "backup create --full"] {
        let mut create = command(words);
        bucket.configure(&mut create);
        create
            .args(["--s3-endpoint", proxy.endpoint(), "--s3-region", "moon-1", "--s3-ca"])
            .arg(&ca);
        json_of(&finish(create));
    }
    let tunnel = S3Proxy::start(&bucket);
    for words in ["backup prune --keep 1", "restore -k default --into copy"] {
        let mut command = command(words);
        command.env("AWS_CA_BUNDLE", &ca).env("AWS_REGION", "moon-1");
        command.env("HTTPS_PROXY", tunnel.endpoint());
        json_of(&finish(command));
    }
    assert_same(&content(&cluster, "copy"), &content(&cluster, "default"), "the restored keyspace");
    assert!(tunnel.requests().iter().any(|request| request.method == "CONNECT"));

    let requests = proxy.requests();
    for method in ["GET", "PUT", "DELETE"] {
        assert!(requests.iter().any(|request| request.method == method), "no {method}");
    }
    for request in requests {
        assert_eq!(format!("https://{}", request.headers["host"]), proxy.endpoint());
        assert!(request.path.starts_with("/backups"), "{request:?}");
        assert!(request.method != "POST" && !request.path.contains("upload"), "{request:?}");
        assert!(request.headers["authorization"].contains("/moon-1/s3/"), "{request:?}");
        assert_eq!(request.headers["x-amz-content-sha256"].len(), 64, "{request:?}");
        let unwanted = ["checksum", "trailer", "-encoding", "if-"];
        let is_unwanted = |name: &String| unwanted.iter().any(|part| name.contains(part));
        assert!(!request.headers.keys().any(is_unwanted), "{request:?}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn wrong_settings_fail_with_one_line_before_any_scan() {
    let place = Place::s3();
    let cluster = Cluster::start(1, &["--partitions", "16"]);
    fill(&cluster, "default", 0..10, 10, 0);
    let [key, other_key] = ["1", "2"].map(|digit| {
        let file = cluster.path(&format!("key-{digit}"));
        std::fs::write(&file, digit.repeat(64)).unwrap();
        file.display().to_string()
    });
    place.create(&cluster, &["--key-file", &key]);
    let objects = place.objects("");
    let create = |location: &str, key: &str, variables: &[(&str, &str)]| {
        let mut command = place.kvctl(Some(&cluster));
        command.args(["backup", "create", location, "--key-file", key]);
        command.envs(variables.iter().copied()).current_dir(cluster.path(""));
        finish(command)
    };
    let here = place.location();

    assert_fails(&create(here, &other_key, &[]), 4, "another key");
    for (variable, value) in [("AWS_ACCESS_KEY_ID", "x"), ("AWS_SECRET_ACCESS_KEY", "x-secret-key")]
    {
        assert_fails(
            &create(here, &key, &[(variable, value)]),
            4,
            "credentials in the environment",
        );
    }
    assert_fails(&create("s3://mistyped/x", &key, &[]), 2, "the bucket mistyped does not exist");
    assert_fails(&create(here, &key, &[("AWS_CA_BUNDLE", &key)]), 2, "the CA for S3");
    // Nothing listens on the port of a socket that is only bound.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let closed = format!("http://{}", closed.local_addr().unwrap());
    assert_fails(&create(here, &key, &[("AWS_ENDPOINT_URL", &closed)]), 3, &closed);

    let typo = create("s3:/backups", &key, &[]);
    assert_eq!(typo.status.code(), Some(2));
    assert!(stderr(&typo).contains("s3://bucket/path") && !cluster.path("s3:").exists());

    // Without keys, neither the bucket nor a source of instance credentials is contacted.
    let mock = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", mock.local_addr().unwrap());
    let variables = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_ENDPOINT_URL", &url),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &key),
    ];
    assert_fails(&create(here, &key, &variables), 4, "no S3 credentials");
    mock.set_nonblocking(true).unwrap();
    assert!(mock.accept().is_err(), "kvctl made a connection");

    // A backup writes its marker before it scans.
    assert_eq!(place.objects(""), objects);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_survives_a_short_outage_and_resumes_after_a_long_one() {
    let bucket = Bucket::create();
    let cluster = Cluster::start(1, &["--partitions", "16"]);
    fill(&cluster, "default", 0..500, 2000, 0);
    let proxy = S3Proxy::start(&bucket);
    let run = |words: &str| {
        let mut command = kvctl(&cluster, words, &bucket.location());
        proxy.configure(&mut command);
        command.env("AWS_MAX_ATTEMPTS", "3");
        finish(command)
    };

    // The rate makes the second backup last until after a checkpoint.
    for (refused, rate) in [("/packs/", "unlimited"), (".manifest", "256KiB")] {
        proxy.refuse(move |request| request.method == "PUT" && request.path.contains(refused));
        let output = run(&format!("backup create --rate {rate}"));
        assert_fails(&output, 3, "503 Service Unavailable (SlowDown)");
        let listed = json_of(&run("backup list"));
        assert_eq!(listed["backups"], serde_json::json!([]));
        assert_ne!(listed["unfinished"], serde_json::json!([]));
    }

    // Every request now fails at its first attempt.
    let mut refused = std::collections::HashSet::new();
    proxy.refuse(move |request| {
        let range = request.headers.get("range").cloned();
        refused.insert((request.method.clone(), request.path.clone(), range))
    });
    let created = json_of(&run("backup create"));
    assert_eq!(created["resumed"], true, "{created}");
    assert!(created["changed"].as_u64().unwrap() < 500, "{created}");

    proxy.heal();
    assert_eq!(id_of(&json_of(&run("backup list"))["backups"][0]), id_of(&created));
    json_of(&run("restore -k default --into copy"));
    assert_same(&content(&cluster, "copy"), &content(&cluster, "default"), "the restored keyspace");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_server_without_ranges_or_conditional_writes_is_enough() {
    let server = Rclone::start();
    let cluster = Cluster::start(1, &["--partitions", "16"]);
    let run = |words: &str| {
        let mut command = kvctl(&cluster, words, Rclone::LOCATION);
        server.configure(&mut command);
        json_of(&finish(command))
    };
    fill(&cluster, "default", 0..500, 2000, 0);
    run("backup create");
    fill(&cluster, "default", 0..10, 2000, 1);
    assert_eq!(run("backup create")["changed"], 10);
    assert_eq!(run("backup prune --keep 1")["removed"].as_array().unwrap().len(), 1);
    assert_eq!(run("backup verify")["ok"], true);
    run("restore -k default --into copy");
    assert_same(&content(&cluster, "copy"), &content(&cluster, "default"), "the restored keyspace");
}
