//! A reverse proxy that serves a node's console under a path prefix, and nothing outside it. It can
//! edit the cluster's JSON, to show what only another version of a node would send.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::Value;

const PREFIX: &str = "/tools/kvorum";

/// Starts the proxy for the HTTP address `node`, and returns the console's URL.
pub(super) fn start(node: &str, edit: fn(&mut Value)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}{PREFIX}/", listener.local_addr().unwrap());
    let node = node.to_owned();
    std::thread::spawn(move || {
        for browser in listener.incoming().map_while(Result::ok) {
            let node = node.clone();
            std::thread::spawn(move || relay(&browser, &node, edit));
        }
    });
    url
}

fn relay(mut browser: &TcpStream, node: &str, edit: fn(&mut Value)) -> io::Result<()> {
    let lines = BufReader::new(browser).lines().map_while(Result::ok);
    let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let target = request.first().and_then(|line| line.split(' ').nth(1));
    let Some(path) = target.and_then(|target| target.strip_prefix(PREFIX)) else {
        return browser.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n");
    };

    let mut upstream = TcpStream::connect(node)?;
    write!(upstream, "GET {path} HTTP/1.0\r\nHost: {node}\r\n\r\n")?;
    let mut response = String::new();
    upstream.read_to_string(&mut response)?;
    if path.starts_with("/api/cluster")
        && let Some((_, body)) = response.split_once("\r\n\r\n")
    {
        let mut cluster = serde_json::from_str(body)?;
        edit(&mut cluster);
        response = format!("HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{cluster}");
    }
    browser.write_all(response.as_bytes())
}
