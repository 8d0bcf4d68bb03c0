//! A client of Kvorum's HTTP API. It has one HTTP/1.1 connection, which carries one request at a
//! time, and moves to the next endpoint once that connection fails.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use kvorum_client::{Consistency, Credentials, Error, Level};
use kvorum_tls_client::Protocol;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::Target;
use super::endpoint::Endpoint;
use super::store::{no_response, timed_out};

/// Room for several siblings of the largest value, in base64.
const MAX_BODY_BYTES: usize = 512 << 20;

#[derive(Debug, Clone)]
pub(crate) struct Http(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    endpoints: Vec<Endpoint>,
    credentials: Credentials,
    timeout: Duration,
    /// Percent-encoded.
    keyspace: String,
    read_query: String,
    write_query: String,
    increment_query: String,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// A request takes the connection, and puts it back after a whole response. So one that is
    /// cancelled closes the connection, and leaves no response for the next.
    connection: Option<Connection>,
    /// The index of the endpoint to connect to next.
    next_endpoint: usize,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    address: Arc<str>,
    host: HeaderValue,
    authorization: Option<HeaderValue>,
}

struct Response {
    address: Arc<str>,
    status: StatusCode,
    body: Bytes,
}

/// The body of an error. A proxy's errors have none.
#[derive(Default, Deserialize)]
struct Failure {
    code: String,
    error: String,
    #[serde(default)]
    outcome: String,
}

/// The body of a response with the status 300. The newest value comes first.
#[derive(Deserialize)]
struct Siblings {
    values: Vec<Sibling>,
}

#[derive(Deserialize)]
struct Sibling {
    value: String,
    encoding: Option<String>,
}

impl Http {
    /// Connects to the first endpoint that can be reached, starting at the index `first`.
    pub(super) async fn connect(target: &Target, first: usize) -> Result<Http, Error> {
        let increment_query = format!("timeout={}ms", target.timeout.as_millis());
        let query = |name: &str, level: Option<Level>| {
            let level = level.map_or_default(|level| format!("&{name}={level}"));
            let quorums = match target.consistency {
                Some(Consistency::Strict) => "&strict",
                Some(Consistency::Sloppy) => "&sloppy",
                _ => "",
            };
            format!("{increment_query}{level}{quorums}")
        };
        let shared = Shared {
            endpoints: target.parsed_endpoints(),
            credentials: target.credentials.clone(),
            timeout: target.timeout,
            keyspace: percent_encode(target.keyspace.as_bytes(), NON_ALPHANUMERIC).to_string(),
            read_query: query("r", target.read_level),
            write_query: query("w", target.write_level),
            increment_query,
            state: Mutex::new(State { connection: None, next_endpoint: first }),
        };
        {
            let mut state = shared.state.lock().await;
            state.connection = Some(shared.open_any(&mut state).await?);
        }
        Ok(Http(Arc::new(shared)))
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        let path = self.path("kv", &key, &self.0.read_query, None);
        let response = self.call(Method::GET, path, Bytes::new()).await?;
        match response.status {
            StatusCode::OK => Ok(Some(response.body)),
            StatusCode::MULTIPLE_CHOICES => response.newest_sibling().map(Some),
            // Any other web server would respond with 404 too, which must not count as a read.
            StatusCode::NOT_FOUND if response.failure().code == "not_found" => Ok(None),
            _ => Err(response.into_error(false)),
        }
    }

    pub(super) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        self.write(Method::PUT, self.path("kv", &key, &self.0.write_query, ttl), value).await
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<(), Error> {
        let path = self.path("kv", &key, &self.0.write_query, None);
        self.write(Method::DELETE, path, Bytes::new()).await
    }

    pub(super) async fn increment(&self, key: Bytes, ttl: Option<Duration>) -> Result<(), Error> {
        let path = self.path("incr", &key, &self.0.increment_query, ttl);
        self.write(Method::POST, path, Bytes::new()).await
    }

    fn path(&self, resource: &str, key: &[u8], query: &str, ttl: Option<Duration>) -> String {
        let key = percent_encode(key, NON_ALPHANUMERIC);
        let mut path = format!("/v1/{resource}/{}/{key}?{query}", self.0.keyspace);
        if let Some(ttl) = ttl {
            write!(path, "&ttl={}ms", ttl.as_millis()).expect("writing to a String cannot fail");
        }
        path
    }

    async fn write(&self, method: Method, path: String, body: Bytes) -> Result<(), Error> {
        let response = self.call(method, path, body).await?;
        if response.status.is_success() { Ok(()) } else { Err(response.into_error(true)) }
    }

    async fn call(&self, method: Method, path: String, body: Bytes) -> Result<Response, Error> {
        let is_write = method != Method::GET;
        let mut address = None;
        let exchange = async {
            let mut state = self.0.state.lock().await;
            let mut connection = match state.connection.take() {
                Some(connection) if !connection.sender.is_closed() => connection,
                _ => Box::pin(self.0.open_any(&mut state)).await?,
            };
            address = Some(Arc::clone(&connection.address));
            match connection.exchange(method, path, body).await {
                Ok(response) => {
                    state.connection = Some(connection);
                    Ok(response)
                }
                Err(error) => Err(no_response(&connection.address, is_write, error.to_string())),
            }
        };
        match (timeout(self.0.timeout, exchange).await, address) {
            (Ok(result), _) => result,
            (Err(_), Some(address)) => Err(timed_out(&address, is_write)),
            (Err(_), None) => Err(self.0.endpoints[0].no_connection(&"no connection in time")),
        }
    }
}

impl Shared {
    /// Tries each endpoint once.
    async fn open_any(&self, state: &mut State) -> Result<Connection, Error> {
        let mut attempts_left = self.endpoints.len();
        loop {
            let endpoint = &self.endpoints[state.next_endpoint % self.endpoints.len()];
            state.next_endpoint += 1;
            attempts_left -= 1;
            let opened = timeout(self.timeout, self.open(endpoint)).await;
            match opened.unwrap_or_else(|elapsed| Err(endpoint.no_connection(&elapsed))) {
                Err(Error::Rejected { .. }) if attempts_left > 0 => {}
                result => return result,
            }
        }
    }

    async fn open(&self, endpoint: &Endpoint) -> Result<Connection, Error> {
        let authorization = endpoint.secret(&self.credentials)?.map(|token| {
            let header = HeaderValue::try_from(format!("Bearer {token}"));
            let mut header = header.expect("a token is visible ASCII");
            header.set_sensitive(true);
            header
        });
        let host = HeaderValue::from_str(&endpoint.address);
        let host = host.map_err(|error| endpoint.no_connection(&error))?;
        let stream = endpoint.dial(&self.credentials, Protocol::Http1).await?;
        let opened = http1::handshake(TokioIo::new(stream)).await;
        let (sender, driver) = opened.map_err(|error| endpoint.no_connection(&error))?;
        // The task ends when the sender is dropped.
        tokio::spawn(driver);
        Ok(Connection { sender, address: endpoint.address.as_str().into(), host, authorization })
    }
}

impl Connection {
    async fn exchange(
        &mut self,
        method: Method,
        path: String,
        body: Bytes,
    ) -> Result<Response, Box<dyn std::error::Error + Send + Sync>> {
        let mut request = Request::builder().method(method).uri(path).header(HOST, &self.host);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(body))?;
        self.sender.ready().await?;
        let response = self.sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_BODY_BYTES).collect().await?.to_bytes();
        Ok(Response { address: Arc::clone(&self.address), status, body })
    }
}

impl Response {
    fn failure(&self) -> Failure {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    fn newest_sibling(&self) -> Result<Bytes, Error> {
        let decode = || {
            let siblings: Siblings = serde_json::from_slice(&self.body).ok()?;
            let newest = siblings.values.into_iter().next()?;
            match newest.encoding.as_deref() {
                Some("base64") => BASE64_STANDARD.decode(newest.value).ok(),
                _ => Some(newest.value.into_bytes()),
            }
        };
        decode().map(Bytes::from).ok_or_else(|| Error::Protocol {
            endpoint: self.address.to_string(),
            message: "the status 300 came without a list of siblings".into(),
        })
    }

    fn into_error(self, is_write: bool) -> Error {
        let Failure { code, error, outcome } = self.failure();
        let endpoint = self.address.to_string();
        let message = if error.is_empty() { format!("HTTP {}", self.status) } else { error };
        if matches!(code.as_str(), "overloaded" | "rate_limited") {
            Error::Overloaded { endpoint, message }
        } else if self.status.is_client_error() {
            Error::Invalid { endpoint, message }
        } else if outcome == "rejected" {
            Error::Rejected { endpoint, message }
        } else {
            no_response(&endpoint, is_write, message)
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Outcome;

    use super::*;

    #[test]
    fn only_a_write_that_the_node_has_not_refused_is_indeterminate() {
        let failure = |code: &str, outcome: &str| {
            format!(r#"{{"code": "{code}", "error": "why", "outcome": "{outcome}"}}"#)
        };
        for (status, body, outcome) in [
            (403, failure("forbidden", "rejected"), Outcome::NotApplied),
            (429, failure("rate_limited", "rejected"), Outcome::NotApplied),
            (503, failure("unavailable", "rejected"), Outcome::NotApplied),
            (504, failure("indeterminate", "indeterminate"), Outcome::Unknown),
            (502, "<html>a proxy's page</html>".into(), Outcome::Unknown),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            let response = Response { address: "n1:7400".into(), status, body: body.into() };
            assert_eq!(response.into_error(true).outcome(), outcome, "{status}");
        }
    }
}
