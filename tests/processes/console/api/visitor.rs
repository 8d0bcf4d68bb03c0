//! A minimal HTTP client for the console.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::time::Instant;

use kvorum_tls::{ClientTls, IdentityFiles, Protocol};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use xtask::process::http::Response;

use crate::harness::{WAIT_TIMEOUT, block_on, pause_polling, wait_for};

#[derive(Clone)]
pub(crate) struct Visitor {
    address: String,
    host: String,
    headers: String,
    tls: Option<ClientTls>,
}

pub(super) struct Answer {
    pub(super) status: u16,
    headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Visitor {
    pub(crate) fn of(address: &str) -> Self {
        Self { address: address.into(), host: address.into(), headers: String::new(), tls: None }
    }

    pub(super) fn with_host(&self, host: &str) -> Self {
        Self { host: host.into(), ..self.clone() }
    }

    pub(super) fn with_header(&self, header: &str) -> Self {
        Self { headers: format!("{}{header}\r\n", self.headers), ..self.clone() }
    }

    pub(super) fn with_token(&self, token: &str) -> Self {
        self.with_header(&format!("Authorization: Bearer {}", token.trim()))
    }

    pub(super) fn with_tls(&self, ca: &str, identity: Option<&IdentityFiles>) -> Self {
        Self { tls: Some(ClientTls::with_ca_file(ca.as_ref(), identity).unwrap()), ..self.clone() }
    }

    /// One request on a new connection.
    pub(super) fn send(&self, method: &str, path: &str) -> Answer {
        let Self { address, host, headers, tls } = self;
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\n{headers}Connection: close\r\n\r\n"
        );
        let response = async {
            let socket = TcpStream::connect(address).await.unwrap();
            let Some(tls) = tls else { return exchange(socket, &request).await };
            let stream = tls.connect("127.0.0.1", Protocol::Http1, socket).await.unwrap();
            exchange(stream, &request).await
        };
        let response = block_on(async { tokio::time::timeout(WAIT_TIMEOUT, response).await });
        Answer::read(&mut &response.unwrap()[..])
    }

    /// Retries while the node is unavailable: the console's timeouts are short for a busy machine.
    pub(super) fn get(&self, path: &str) -> Answer {
        wait_for(path, || Some(self.send("GET", path)).filter(|answer| answer.status != 503))
    }

    pub(super) fn json(&self, path: &str) -> Value {
        let answer = self.get(path);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        serde_json::from_slice(&answer.body).unwrap()
    }

    /// Polls until the document satisfies `condition`.
    pub(crate) fn json_when(&self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let document = self.json(path);
            if condition(&document) {
                return document;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{path} stays {document}");
            pause_polling(start);
        }
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Vec<u8> {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    response
}

impl Answer {
    pub(super) fn read(stream: &mut impl BufRead) -> Self {
        let Response { status, headers, body } = Response::read(stream).unwrap();
        Self { status, headers, body }
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    #[track_caller]
    pub(super) fn assert_refused(&self, status: u16, reason: &str) {
        let text = self.text();
        assert!(self.status == status && text.contains(reason), "{}: {text}", self.status);
    }
}
