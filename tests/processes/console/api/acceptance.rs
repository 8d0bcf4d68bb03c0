//! Consoles that stay open.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::visitor::Answer;
use super::{STATUS, Visitor, single};
use crate::harness::{Cluster, WAIT_TIMEOUT, assert_success, binary};

/// Polls like a page, and reconnects only when the server asks. Returns the number of connections.
fn poll(address: &str, stop: &AtomicBool) -> usize {
    let (mut connection, mut connections) = (None, 0);
    while !stop.load(Ordering::Relaxed) {
        for path in STATUS {
            let stream = connection.get_or_insert_with(|| {
                connections += 1;
                BufReader::new(connect(address))
            });
            let answer = ask(stream, path);
            if answer.header("connection") == Some("close") {
                connection = None;
            }
        }
        thread::sleep(Duration::from_secs(1));
    }
    connections
}

fn ask(stream: &mut BufReader<TcpStream>, path: &str) -> Answer {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stream.get_mut().write_all(request.as_bytes()).unwrap();
    let answer = Answer::read(stream);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream
}

#[test]
#[ignore = "takes half a minute under load"]
fn ten_consoles_under_full_load_keep_polling_and_leave_no_node_suspect() {
    let cluster = Cluster::start(3, &["--partitions", "16"]);
    let node = cluster.node("n1");
    let run = |report| {
        let mut run = binary("kvbench");
        run.args(["run", "-e", &node.client, "--load", "--records", "1000"]);
        run.args(["--duration", "12s", "--report"]).arg(cluster.path(report)).output().unwrap()
    };
    let (alone, stop) = (run("alone.json"), AtomicBool::new(false));
    assert_success(&alone, "kvbench run");
    let watched = thread::scope(|scope| {
        let http = node.http.as_str();
        let consoles: Vec<_> = (0..10).map(|_| scope.spawn(|| poll(http, &stop))).collect();
        let watched = run("watched.json");
        stop.store(true, Ordering::Relaxed);
        consoles.into_iter().for_each(|console| assert!(console.join().unwrap() > 1));
        watched
    });
    assert_success(&watched, "kvbench run");
    let [alone, watched] = ["alone.json", "watched.json"].map(|report| {
        let report = std::fs::read(cluster.path(report)).unwrap();
        serde_json::from_slice::<Value>(&report).unwrap()["throughput"].as_f64().unwrap()
    });
    println!("throughput: {alone:.0} alone, {watched:.0} watched, ratio {:.3}", watched / alone);
    for node in &cluster.nodes {
        let overview = Visitor::of(&node.http).json("/api/cluster");
        let events = overview["stats"]["events"].as_array().unwrap();
        assert!(
            !events.is_empty() && events.iter().all(|it| it["kind"] != "suspect"),
            "{events:?}"
        );
    }
}

#[test]
#[ignore = "takes 11 s"]
fn a_request_for_the_console_extends_its_connection_and_a_probe_does_not() {
    let (cluster, _) = single(&[]);
    let [mut probe, mut console] = ["/livez", "/api/whoami"].map(|path| {
        let mut stream = BufReader::new(connect(&cluster.node("n1").http));
        assert_eq!(ask(&mut stream, path).header("connection"), None);
        stream
    });
    assert_eq!(probe.read(&mut [0]).unwrap(), 0);
    thread::sleep(Duration::from_secs(1));
    assert_eq!(ask(&mut console, "/api/whoami").header("connection"), Some("close"));
}
