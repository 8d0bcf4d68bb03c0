//! Keeps other sites from using a visitor's browser to reach the cluster.

use std::sync::Arc;

use http::header::{HOST, ORIGIN};
use http::request::Parts;

use crate::error::{ApiError, Code};

/// These top-level domains are not in the public DNS.
const PRIVATE_DOMAINS: [&str; 4] = ["internal", "local", "localhost", "svc"];

#[derive(Clone)]
pub(crate) struct BrowserGuard {
    is_own_host: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl BrowserGuard {
    pub(crate) fn new(is_own_host: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { is_own_host: Arc::new(is_own_host) }
    }

    /// A browser names the page's origin in every write, and no page can prevent that. A form needs
    /// no preflight, so the lack of CORS headers would not stop it.
    pub(crate) fn check_origin(&self, head: &Parts) -> Result<(), ApiError> {
        let is_own = match head.headers.get(ORIGIN) {
            Some(origin) => {
                let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
                origin.is_some_and(|(_, site)| site.eq_ignore_ascii_case(authority(head)))
            }
            None if head.method.is_safe() => true,
            None => head.headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin"),
        };
        if is_own {
            return Ok(());
        }
        Err(ApiError::new(
            &Code::FORBIDDEN,
            "a page of another origin may not use this API; call it from your server, or serve \
             both through one proxy that passes the header Host on",
        ))
    }

    /// In DNS rebinding, a site points its own name at a node, which then counts as its origin. It
    /// has neither a token nor the node's certificate, so only requests without both need this.
    pub(crate) fn check_host(&self, head: &Parts) -> Result<(), ApiError> {
        let host = match authority(head).rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => host,
            _ => authority(head),
        };
        if (self.is_own_host)(host) || is_private(host) {
            return Ok(());
        }
        let message = format!(
            "without TLS or a token, this node does not answer to the host name `{host}`; use its \
             IP address, or add the name to --http-hosts"
        );
        Err(ApiError::new(&Code::FORBIDDEN, message))
    }
}

/// The host and port that the client has asked for.
fn authority(head: &Parts) -> &str {
    match head.uri.authority() {
        Some(authority) => authority.as_str(),
        None => head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default(),
    }
}

/// Whether the name is one of a container, a service or a proxy's upstream, and not of a web site.
fn is_private(host: &str) -> bool {
    match host.trim_end_matches('.').rsplit_once('.') {
        Some((_, top)) => PRIVATE_DOMAINS.iter().any(|domain| top.eq_ignore_ascii_case(domain)),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn accepts(headers: &[(&str, &str)]) -> bool {
        let mut request = Request::post("/v1/txn/bank");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let head = request.body(()).unwrap().into_parts().0;
        let guard = BrowserGuard::new(|host| host == "db.example");
        guard.check_origin(&head).and(guard.check_host(&head)).is_ok()
    }

    #[test]
    fn only_a_page_of_the_same_origin_may_write() {
        let host = ("host", "db.example:7400");
        assert!(accepts(&[host]));
        assert!(accepts(&[host, ("origin", "http://db.example:7400")]));
        for origin in ["null", "", "http://other.example:7400", "http://db.example:8080"] {
            assert!(!accepts(&[host, ("origin", origin)]), "{origin}");
        }
        assert!(!accepts(&[host, ("sec-fetch-site", "cross-site")]));
    }

    #[test]
    fn a_name_that_a_web_site_could_have_must_be_the_nodes_own() {
        for host in ["kvorum:7400", "kvorum.prod.svc.cluster.local.", "[::1]", "[::1]:7400"] {
            assert!(accepts(&[("host", host)]), "{host}");
        }
        for host in ["other.example", "other.example.:7400", "local.example", "db.example.test"] {
            assert!(!accepts(&[("host", host), ("origin", &format!("http://{host}"))]), "{host}");
        }
    }
}
