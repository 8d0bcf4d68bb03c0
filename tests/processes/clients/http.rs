//! The HTTP API, through a client that sends exactly the bytes that a test gives it.

mod data;
#[cfg(feature = "slow")]
mod guards;
#[cfg(feature = "slow")]
mod retries;
#[cfg(feature = "slow")]
mod standards;

use std::collections::BTreeMap;
use std::io::{BufReader, Write};
use std::net::TcpStream;

use serde_json::Value;
use xtask::process::http;

use crate::harness::{Cluster, Node, REQUEST_TIMEOUT, WAIT_TIMEOUT};

/// Sends one request without a body, and returns the status and the body of its response.
pub(super) fn ask(node: &Node, line: &str, headers: &[&str]) -> (u16, String) {
    let response = Connection::to(node).ask(line, headers, "");
    (response.status, String::from_utf8_lossy(&response.body).into_owned())
}

struct Connection(BufReader<TcpStream>);

#[derive(Debug)]
struct Response {
    status: u16,
    headers: BTreeMap<String, String>,
    body: bytes::Bytes,
}

impl From<http::Response> for Response {
    fn from(http::Response { status, headers, body }: http::Response) -> Self {
        Self { status, headers, body: body.into() }
    }
}

impl Response {
    #[track_caller]
    fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{self:?}");
        self
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    /// The data of a watch's events, without its heartbeats.
    fn events(&self) -> Vec<Value> {
        let lines = str::from_utf8(&self.body).unwrap().lines();
        lines
            .filter_map(|line| line.strip_prefix("data: "))
            .map(|data| data.parse::<Value>().unwrap())
            .filter(|event| event["type"] != "cursor")
            .collect()
    }
}

impl Connection {
    fn to(node: &Node) -> Self {
        let stream = TcpStream::connect(&node.client).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        Self(BufReader::new(stream))
    }

    /// `line` is a method and the path after `/v1/`. A request gets a timeout for slow machines.
    fn send(&mut self, line: &str, headers: &[&str], body: impl AsRef<[u8]>) {
        let (method, path) = line.split_once(' ').unwrap();
        let mut head = format!("{method} /v1/{path}");
        if path.contains('/') && !path.starts_with("watch/") && !path.contains("timeout=") {
            let separator = if path.contains('?') { '&' } else { '?' };
            head += &format!("{separator}timeout={REQUEST_TIMEOUT:?}");
        }
        head += &format!(" HTTP/1.1\r\ncontent-length: {}\r\n", body.as_ref().len());
        for header in headers {
            head += &format!("{header}\r\n");
        }
        self.write([head.as_bytes(), b"\r\n", body.as_ref()].concat());
    }

    fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.get_mut().write_all(bytes.as_ref()).unwrap();
    }

    fn receive_head(&mut self) -> Response {
        http::Response::read_head(&mut self.0).unwrap().into()
    }

    fn receive_body(&mut self, Response { status, headers, .. }: Response) -> Response {
        let head = http::Response { status, headers, body: Vec::new() };
        head.read_body(&mut self.0).unwrap().into()
    }

    fn ask(&mut self, line: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Response {
        self.send(line, headers, body);
        let head = self.receive_head();
        if line.starts_with("HEAD ") { head } else { self.receive_body(head) }
    }

    fn get(&mut self, path: &str) -> Response {
        self.ask(&format!("GET {path}"), &[], "")
    }

    #[track_caller]
    fn post(&mut self, path: &str, body: &Value) -> Value {
        self.ask(&format!("POST {path}"), &[], body.to_string()).expect(200).json()
    }
}

fn create_keyspace(cluster: &Cluster, name_and_flags: &str) {
    let arguments: Vec<_> =
        ["keyspace", "create"].into_iter().chain(name_and_flags.split(' ')).collect();
    cluster.run("n1", &arguments);
}
