//! Reads HTTP/1 responses. Callers write their requests as raw bytes, so that tests can send wrong
//! ones.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read, Write};
use std::net::TcpStream;

use super::DEADLINE;

const MAX_HEADERS: usize = 64;

/// A response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body, without the framing of chunks.
    pub body: Vec<u8>,
}

impl Response {
    /// Reads a whole response.
    pub fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        Self::read_head(stream)?.read_body(stream)
    }

    /// Reads the status and the headers.
    pub fn read_head(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.extend(line(stream)?);
        }
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut headers);
        parsed.parse(&head).map_err(io::Error::other)?;
        let headers = parsed.headers.iter().map(|header| {
            (header.name.to_ascii_lowercase(), String::from_utf8_lossy(header.value).into_owned())
        });
        let status = parsed.code.ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { status, headers: headers.collect(), body: Vec::new() })
    }

    /// Reads the body that the headers announce, by a length or as chunks.
    pub fn read_body(mut self, stream: &mut impl BufRead) -> io::Result<Self> {
        if let Some(length) = self.headers.get("content-length") {
            self.body.resize(length.parse().map_err(io::Error::other)?, 0);
            stream.read_exact(&mut self.body)?;
        } else if self.headers.contains_key("transfer-encoding") {
            loop {
                let Ok(httparse::Status::Complete((_, length))) =
                    httparse::parse_chunk_size(&line(stream)?)
                else {
                    return Err(io::Error::other("a chunk has no valid size"));
                };
                stream.by_ref().take(length).read_to_end(&mut self.body)?;
                line(stream)?;
                if length == 0 {
                    break;
                }
            }
        }
        Ok(self)
    }
}

/// The text of a server's response to a GET, with its headers, as it was sent. Each
/// of `headers` is a whole line.
pub fn get(address: &str, path: &str, headers: &[&str]) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let mut request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
    for header in headers {
        request += &format!("{header}\r\n");
    }
    stream.write_all((request + "\r\n").as_bytes())?;
    io::read_to_string(stream)
}

/// The body of a server's response to a GET, as text.
pub fn get_body(address: &str, path: &str) -> io::Result<String> {
    let response = Response::read(&mut get(address, path, &[])?.as_bytes())?;
    String::from_utf8(response.body).map_err(io::Error::other)
}

/// A line with its ending.
fn line(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    if stream.read_until(b'\n', &mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line)
}
