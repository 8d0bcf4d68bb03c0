//! The table of routes. Requests are checked against it, and the OpenAPI description is made of it.

pub(crate) mod parameter;

use bytes::Bytes;
use http::Method;
use percent_encoding::percent_decode_str;

use crate::error::{ApiError, Code};
use parameter::*;

/// The beginning of every path.
pub(crate) const ROOT: &str = "/v1/";

pub(crate) struct Route {
    pub(crate) endpoint: Endpoint,
    pub(crate) method: Method,
    /// The segment after [`ROOT`].
    pub(crate) name: &'static str,
    pub(crate) scope: Scope,
    pub(crate) summary: &'static str,
    pub(crate) parameters: &'static [Parameter],
    pub(crate) body: Content,
    /// The content of a successful response.
    pub(crate) result: Content,
    /// The errors besides those that any request can have.
    pub(crate) errors: &'static [Code],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Get,
    Put,
    Delete,
    Increment,
    Batch,
    Range,
    Scan,
    Transaction,
    Watch,
    NewId,
    Description,
}

/// What a path names after the route.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Node,
    Keyspace,
    Key,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    None,
    Value,
    Text,
    Events,
    /// JSON with the schema of this name.
    Json(&'static str),
}

pub(crate) static ROUTES: [Route; 11] = [
    Route {
        endpoint: Endpoint::Get,
        method: Method::GET,
        name: "kv",
        scope: Scope::Key,
        summary: "Read a key",
        parameters: &[READ_LEVEL, STRICT, SLOPPY, TIMEOUT, PRIORITY, IF_MATCH, IF_NONE_MATCH],
        body: Content::None,
        result: Content::Value,
        errors: &[Code::NOT_FOUND, Code::CONDITION_FAILED],
    },
    Route {
        endpoint: Endpoint::Put,
        method: Method::PUT,
        name: "kv",
        scope: Scope::Key,
        summary: "Store the body as a key's value",
        parameters: &[
            TTL,
            NO_TTL,
            WRITE_LEVEL,
            STRICT,
            SLOPPY,
            TIMEOUT,
            PRIORITY,
            CONTEXT,
            IF_MATCH,
            IF_NONE_MATCH,
            WRITE_ID,
        ],
        body: Content::Value,
        result: Content::None,
        errors: &[Code::CONDITION_FAILED],
    },
    Route {
        endpoint: Endpoint::Delete,
        method: Method::DELETE,
        name: "kv",
        scope: Scope::Key,
        summary: "Delete a key, whether or not it exists",
        parameters: &[
            WRITE_LEVEL,
            STRICT,
            SLOPPY,
            TIMEOUT,
            PRIORITY,
            CONTEXT,
            IF_MATCH,
            IF_NONE_MATCH,
            WRITE_ID,
        ],
        body: Content::None,
        result: Content::None,
        errors: &[Code::CONDITION_FAILED],
    },
    Route {
        endpoint: Endpoint::Increment,
        method: Method::POST,
        name: "incr",
        scope: Scope::Key,
        summary: "Add to a counter in a strong keyspace",
        parameters: &[AMOUNT, TTL, NO_TTL, TIMEOUT, PRIORITY, WRITE_ID],
        body: Content::None,
        result: Content::Json("Counter"),
        errors: &[],
    },
    Route {
        endpoint: Endpoint::Batch,
        method: Method::POST,
        name: "batch",
        scope: Scope::Keyspace,
        summary: "Run independent operations, each with a result or an error of its own",
        parameters: &[READ_LEVEL, WRITE_LEVEL, STRICT, SLOPPY, TIMEOUT, PRIORITY, WRITE_ID],
        body: Content::Json("Batch"),
        result: Content::Json("BatchResults"),
        errors: &[],
    },
    Route {
        endpoint: Endpoint::Range,
        method: Method::GET,
        name: "range",
        scope: Scope::Keyspace,
        summary: "List keys in order; needs placement `single` or `range`, or `tag` and one tag",
        parameters: &[
            PREFIX, START, END, AFTER, REVERSE, ROW_LIMIT, KEYS_ONLY, NEXT, READ_LEVEL, TIMEOUT,
            PRIORITY,
        ],
        body: Content::None,
        result: Content::Json("Page"),
        errors: &[],
    },
    Route {
        endpoint: Endpoint::Scan,
        method: Method::GET,
        name: "scan",
        scope: Scope::Keyspace,
        summary: "List the keys of any keyspace, partition by partition",
        parameters: &[PREFIX, ROW_LIMIT, KEYS_ONLY, NEXT, READ_LEVEL, TIMEOUT, PRIORITY],
        body: Content::None,
        result: Content::Json("Page"),
        errors: &[],
    },
    Route {
        endpoint: Endpoint::Transaction,
        method: Method::POST,
        name: "txn",
        scope: Scope::Keyspace,
        summary: "Check conditions and run one of two lists of operations, atomically",
        parameters: &[TIMEOUT, PRIORITY, WRITE_ID],
        body: Content::Json("Transaction"),
        result: Content::Json("Transacted"),
        errors: &[],
    },
    Route {
        endpoint: Endpoint::Watch,
        method: Method::GET,
        name: "watch",
        scope: Scope::Keyspace,
        summary: "Stream changes as server-sent events, whose ids are cursors",
        parameters: &[PREFIX, KEY, CURSOR, EVENT_LIMIT, KEYS_ONLY, LAST_EVENT_ID],
        body: Content::None,
        result: Content::Events,
        errors: &[Code::CURSOR_EXPIRED],
    },
    Route {
        endpoint: Endpoint::NewId,
        method: Method::POST,
        name: "id",
        scope: Scope::Node,
        summary: "Get an id for the header Idempotency-Key of one write",
        parameters: &[],
        body: Content::None,
        result: Content::Text,
        errors: &[],
    },
    Route {
        endpoint: Endpoint::Description,
        method: Method::GET,
        name: "openapi.json",
        scope: Scope::Node,
        summary: "This description",
        parameters: &[],
        body: Content::None,
        result: Content::Json("Description"),
        errors: &[],
    },
];

impl Route {
    pub(crate) fn template(&self) -> String {
        let rest = match self.scope {
            Scope::Node => "",
            Scope::Keyspace => "/{keyspace}",
            Scope::Key => "/{keyspace}/{key}",
        };
        format!("{ROOT}{}{rest}", self.name)
    }
}

/// What a request line names. The parts that its route lacks are empty.
pub(crate) struct Target {
    pub(crate) route: &'static Route,
    pub(crate) keyspace: String,
    pub(crate) key: Bytes,
}

pub(crate) fn find(method: &Method, path: &str) -> Result<Target, ApiError> {
    let mut segments = path.strip_prefix(ROOT).unwrap_or_default().splitn(3, '/');
    let name = segments.next().unwrap_or_default();
    let keyspace = segments.next().unwrap_or_default();
    let key = segments.next().unwrap_or_default();

    let method = if method == Method::HEAD { &Method::GET } else { method };
    let route = ROUTES.iter().find(|route| route.name == name && route.method == method);
    let route = route.ok_or_else(|| no_route(name))?;
    let is_complete = match route.scope {
        Scope::Node => keyspace.is_empty() && key.is_empty(),
        Scope::Keyspace => !keyspace.is_empty() && key.is_empty(),
        Scope::Key => !keyspace.is_empty() && !key.is_empty(),
    };
    // A client would take a 404 for a missing key.
    if !is_complete {
        return Err(ApiError::invalid(format!(
            "the path must have the form {}; a new cluster has the keyspace `default`",
            route.template()
        )));
    }
    let keyspace = String::from_utf8_lossy(&percent_decode(keyspace)?).into_owned();
    Ok(Target { route, keyspace, key: percent_decode(key)? })
}

/// A stray `%` shows that the client does not encode its keys, so that others of them would
/// silently name different keys.
pub(crate) fn percent_decode(text: &str) -> Result<Bytes, ApiError> {
    for escape in text.split('%').skip(1) {
        if escape.bytes().take(2).filter(u8::is_ascii_hexdigit).count() < 2 {
            let why = "the URL has a `%` without two hexadecimal digits; write it as %25";
            return Err(ApiError::invalid(why));
        }
    }
    Ok(percent_decode_str(text).collect())
}

fn no_route(name: &str) -> ApiError {
    let routes = ROUTES.iter().filter(|route| route.name == name);
    let mut methods: Vec<_> = routes.map(|route| route.method.as_str()).collect();
    if let Some(index) = methods.iter().position(|method| *method == "GET") {
        methods.insert(index + 1, "HEAD");
    }
    if !methods.is_empty() {
        return ApiError::wrong_method(methods.join(", "));
    }
    ApiError::new(
        &Code::NO_ROUTE,
        "no such path: this port speaks gRPC, and the API that /v1/openapi.json describes; use the \
         HTTP port for the console, /readyz and /metrics",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_described_path_leads_to_its_endpoint() {
        for route in &ROUTES {
            let found = find(&route.method, &route.template()).unwrap();
            assert_eq!(found.route.endpoint, route.endpoint);
        }
    }

    #[test]
    fn a_key_is_the_rest_of_the_path_without_any_normalisation() {
        let target = find(&Method::GET, "/v1/kv/my%2Dspace//a+b/../%ff%2F%2541/").unwrap();
        assert_eq!(target.keyspace, "my-space");
        assert_eq!(target.key, b"/a+b/../\xff/%41/"[..]);
    }

    #[test]
    fn a_malformed_path_does_not_look_like_a_missing_key() {
        for path in ["/v1/kv/greeting", "/v1/kv//k", "/v1/kv/a/", "/v1/kv/a/5%", "/v1/scan/a/k"] {
            assert_eq!(find(&Method::GET, path).err().unwrap().code, &Code::INVALID, "{path}");
        }
    }
}
