//! An S3 server on loopback that spoils one of its responses. It checks no signatures.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::id::utc;
use crate::{Repository, Storage, StorageOptions, lock, unix_ms};

/// Small, so that some listings have two pages.
const PAGE_OBJECTS: usize = 5;

pub(super) type Objects = BTreeMap<String, Bytes>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The request is not applied, and the answer is 503.
    Throttled,
    /// Likewise, with a 404 that has no error code.
    Gateway404,
    /// Likewise, with the error of a missing object.
    NoSuchKey,
    /// Likewise, with a 200 and a web page.
    WebPage,
    /// The request is applied, and the connection closes in the middle of the response.
    Disconnected,
    /// The body lacks its second half, and the length agrees with that.
    Shortened,
    /// One bit of the body is flipped: in a listing, in the name of its last object.
    Flipped,
    /// A page of a listing lacks its last object, and claims to be the last page.
    EndsEarly,
    /// A listing shows every object as empty, and as written long ago.
    WrongDetails,
    /// No fault: a prune removes an object whose name has this suffix, just before it is read.
    Removed(&'static str),
}

pub(super) struct Bucket {
    url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) objects: Objects,
    /// The fault, and the number of responses that it applies to but lets pass first.
    pub(super) pending: Option<(Fault, usize)>,
    /// The request whose response was spoiled.
    pub(super) spoiled: Option<String>,
    modified: String,
}

struct Request {
    method: String,
    /// Empty for a listing.
    key: String,
    query: BTreeMap<String, String>,
    range: Option<(usize, usize)>,
    body: Bytes,
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Bucket {
    pub(super) async fn start(objects: Objects, pending: Option<(Fault, usize)>) -> Bucket {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let modified = utc(unix_ms()).format("%FT%TZ").to_string();
        let state = Arc::new(Mutex::new(State { objects, pending, spoiled: None, modified }));
        let served = Arc::clone(&state);
        tokio::spawn(async move {
            loop {
                tokio::spawn(serve(listener.accept().await.unwrap().0, Arc::clone(&served)));
            }
        });
        Bucket { url, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Repeats no failed request, so that each failure reaches the code above, without a pause.
    pub(super) fn repository(&self) -> Repository {
        let options = StorageOptions { endpoint: Some(self.url.clone()), ..Default::default() };
        let variable = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("test".to_owned()),
            "AWS_MAX_ATTEMPTS" => Some("1".to_owned()),
            _ => None,
        };
        let storage = Storage::open_in(&"s3://b".parse().unwrap(), &options, &variable);
        Repository::new(storage.unwrap(), None)
    }
}

async fn serve(stream: TcpStream, state: Arc<Mutex<State>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = Request::read(&mut stream).await?;
        let fault = lock(&state).fault_for(&request);
        let response = lock(&state).respond(&request, fault);
        let mut bytes = response.encode(request.method == "HEAD");
        if fault == Some(Fault::Disconnected) {
            bytes.truncate(bytes.len() - 1 - response.body.len().min(bytes.len()) / 2);
            return stream.write_all(&bytes).await.ok();
        }
        stream.write_all(&bytes).await.ok()?;
    }
}

impl Request {
    async fn read(stream: &mut BufReader<TcpStream>) -> Option<Request> {
        let mut head = String::new();
        while stream.read_line(&mut head).await.ok()? > 2 {}
        let header = |prefix: &str| head.lines().find_map(|line| line.strip_prefix(prefix));
        let mut body = vec![0; header("content-length: ").map_or(0, |text| text.parse().unwrap())];
        stream.read_exact(&mut body).await.ok()?;
        let range = header("range: bytes=").and_then(|range| range.split_once('-'));
        let (method, rest) = head.split_once(" /b")?;
        let (target, _) = rest.split_once(' ')?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Some(Request {
            method: method.to_owned(),
            key: path.trim_start_matches('/').to_owned(),
            query: url::form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            range: range.map(|(first, last)| (first.parse().unwrap(), last.parse().unwrap())),
            body: body.into(),
        })
    }
}

impl State {
    fn fault_for(&mut self, request: &Request) -> Option<Fault> {
        let (fault, to_pass) = self.pending.as_mut()?;
        let fault = *fault;
        let applies = match fault {
            Fault::Shortened | Fault::Flipped => request.method == "GET",
            Fault::EndsEarly | Fault::WrongDetails => request.key.is_empty(),
            Fault::Removed(suffix) => request.key.ends_with(suffix),
            _ => true,
        };
        if !applies {
            return None;
        }
        if *to_pass > 0 {
            *to_pass -= 1;
            return None;
        }
        self.pending = None;
        self.spoiled = Some(format!("{} /{} {:?}", request.method, request.key, request.query));
        Some(fault)
    }

    fn respond(&mut self, request: &Request, fault: Option<Fault>) -> Response {
        match fault {
            Some(Fault::Throttled) => return Response::error(503, "SlowDown"),
            Some(Fault::Gateway404) => return Response::new(404, "404 page not found"),
            Some(Fault::NoSuchKey) => return Response::error(404, "NoSuchKey"),
            Some(Fault::WebPage) => return Response::new(200, "<html>Sign in</html>"),
            Some(Fault::Removed(_)) => drop(self.objects.remove(&request.key)),
            _ => {}
        }
        let mut response =
            if request.key.is_empty() { self.list(request, fault) } else { self.apply(request) };
        let body = &mut response.body;
        if fault == Some(Fault::Shortened) {
            body.truncate(body.len() / 2);
        }
        if fault == Some(Fault::Flipped) && !body.is_empty() {
            let end_of_name = body.windows(6).rposition(|window| window == b"</Key>");
            let at = end_of_name.map_or(body.len() / 2, |end| end - 1);
            body[at] ^= 1;
        }
        response
    }

    fn apply(&mut self, request: &Request) -> Response {
        match (request.method.as_str(), self.objects.get(&request.key), request.range) {
            ("PUT", ..) => {
                self.objects.insert(request.key.clone(), request.body.clone());
                Response { headers: "ETag: 1\r\n".to_owned(), ..Response::new(200, "") }
            }
            ("DELETE", ..) => {
                self.objects.remove(&request.key);
                Response::new(204, "")
            }
            (_, None, _) => Response::error(404, "NoSuchKey"),
            (_, Some(object), None) => Response::new(200, object.to_vec()),
            (_, Some(object), Some((first, last))) => Response {
                headers: format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len()),
                ..Response::new(206, &object[first..=last])
            },
        }
    }

    fn list(&self, request: &Request, fault: Option<Fault>) -> Response {
        let after = request.query.get("continuation-token");
        let is_wanted =
            |key: &String| key.starts_with(&request.query["prefix"]) && Some(key) > after;
        let mut objects: Vec<_> = self.objects.iter().filter(|(key, _)| is_wanted(key)).collect();
        let mut is_truncated = objects.len() > PAGE_OBJECTS;
        objects.truncate(PAGE_OBJECTS);
        if fault == Some(Fault::EndsEarly) {
            objects.pop();
            is_truncated = false;
        }
        let mut body = format!("<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>");
        if is_truncated {
            let (last, _) = objects[PAGE_OBJECTS - 1];
            body += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        for (key, object) in objects {
            let (size, modified) = match fault {
                Some(Fault::WrongDetails) => (0, "2001-01-01T00:00:00Z"),
                _ => (object.len(), self.modified.as_str()),
            };
            body += &format!(
                "<Contents><Key>{key}</Key><LastModified>{modified}</LastModified>\
                 <Size>{size}</Size></Contents>"
            );
        }
        Response::new(200, body + "</ListBucketResult>")
    }
}

impl Response {
    fn new(status: u16, body: impl Into<Vec<u8>>) -> Response {
        Response { status, headers: String::new(), body: body.into() }
    }

    fn error(status: u16, code: &str) -> Response {
        Response::new(status, format!("<Error><Code>{code}</Code></Error>"))
    }

    fn encode(&self, is_head: bool) -> Vec<u8> {
        let Response { status, headers, body } = self;
        let length = body.len();
        let head = format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {length}\r\n\r\n");
        [head.as_bytes(), if is_head { &[] } else { body }].concat()
    }
}
