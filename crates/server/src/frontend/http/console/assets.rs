//! The console's static files, which are part of the program. They are public.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_bytes!(concat!("../../../../console/", $name)))),*]
    };
}

const FILES: &[(&str, &[u8])] = embed![
    "api.js",
    "bigkeys.js",
    "chart.js",
    "clients.js",
    "console.css",
    "disk.js",
    "dom.js",
    "events.js",
    "format.js",
    "frame.js",
    "grid.js",
    "hotkeys.js",
    "icon.svg",
    "index.html",
    "key.js",
    "keyspaces.js",
    "latency.js",
    "listing.js",
    "login.js",
    "main.js",
    "model.js",
    "nodes.js",
    "overview.js",
    "partitions.js",
    "poll.js",
    "ranges.js",
    "replicas.js",
    "safety.js",
    "shell.js",
    "theme.js",
    "value.js",
    "widgets.js",
];

pub(super) fn router() -> Router {
    FILES.iter().fold(Router::new(), |router, &(name, content)| {
        let path = if name == "index.html" { "/".to_owned() } else { format!("/{name}") };
        let tag = format!("\"{}\"", &blake3::hash(content).to_hex()[..32]);
        let serve = move |headers: HeaderMap| async move { respond(name, content, &tag, &headers) };
        router.route(&path, get(serve))
    })
}

fn respond(name: &str, content: &'static [u8], tag: &str, request: &HeaderMap) -> Response {
    // Browsers revalidate every time, so they never mix the files of two versions.
    let headers = [(ETAG, tag), (CACHE_CONTROL, "no-cache")];
    // A proxy that compresses the file makes its tag weak, with the prefix `W/`.
    let mut known = request.get_all(IF_NONE_MATCH).into_iter().filter_map(|it| it.to_str().ok());
    if known.any(|tags| tags.contains(tag)) {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    (headers, [(CONTENT_TYPE, content_type(name))], content).into_response()
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_file_of_the_console_is_served_with_its_type() {
        let directory = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/console")).unwrap();
        let names = directory.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let names: BTreeSet<String> = names.filter(|name| !name.starts_with('.')).collect();
        assert_eq!(names, FILES.iter().map(|(name, _)| (*name).to_owned()).collect());
        assert!(names.iter().all(|name| content_type(name) != "application/octet-stream"));
    }
}
