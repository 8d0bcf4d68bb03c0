//! The OpenAPI 3.1 description, made from the table of routes.

mod schemas;

use std::collections::BTreeMap;

use http::Method;
use serde_json::{Value, json};

use crate::endpoints::keys::{EXPIRES_AT, SLOPPY_QUORUM};
use crate::error::Code;
use crate::response::{BYTES, EVENTS, JSON, TEXT};
use crate::routes::parameter::{CONTEXT, Parameter, SLOPPY, Syntax};
use crate::routes::{Content, Endpoint, ROUTES, Route, Scope};
use schemas::reference;

const COMMON_ERRORS: [Code; 9] = [
    Code::INVALID,
    Code::UNAUTHENTICATED,
    Code::FORBIDDEN,
    Code::NO_ROUTE,
    Code::CONFLICT,
    Code::RATE_LIMITED,
    Code::DATA_LOSS,
    Code::OVERLOADED,
    Code::UNAVAILABLE,
];
const BODY_ERRORS: [Code; 4] =
    [Code::INCOMPLETE, Code::TOO_LARGE, Code::CONTENT_ENCODED, Code::TRANSFER_ENCODED];
const WRITE_ERRORS: [Code; 3] = [Code::INDETERMINATE, Code::DISK_FULL, Code::KEYSPACE_FULL];

pub(crate) fn document() -> Value {
    let mut paths = json!({});
    for route in &ROUTES {
        paths[route.template()][route.method.as_str().to_lowercase()] = operation(route);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Kvorum",
            "version": kvorum_wire::RELEASE,
            "description": "The data of a cluster, through the client port of any node.",
        },
        "paths": paths,
        // An open cluster needs no token.
        "security": [{}, {"token": []}],
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "schemas": schemas::all(),
        },
    })
}

fn operation(route: &Route) -> Value {
    let mut parameters = Vec::new();
    if route.scope != Scope::Node {
        parameters.push(path_parameter("keyspace", "The name of a keyspace.", "default"));
    }
    if route.scope == Scope::Key {
        let meaning = "The rest of the path: up to 1024 bytes, percent-encoded.";
        parameters.push(path_parameter("key", meaning, "greeting"));
    }
    parameters.extend(route.parameters.iter().map(parameter));
    let mut operation = json!({
        "operationId": format!("{:?}", route.endpoint),
        "summary": route.summary,
        "parameters": parameters,
        "responses": responses(route),
    });
    if route.body != Content::None {
        let is_required = route.body != Content::Value;
        operation["requestBody"] = json!({"required": is_required, "content": content(route.body)});
    }
    operation
}

fn path_parameter(name: &str, meaning: &str, example: &str) -> Value {
    json!({
        "name": name,
        "in": "path",
        "required": true,
        "description": meaning,
        "schema": {"type": "string", "minLength": 1},
        "example": example,
    })
}

fn parameter(parameter: &Parameter) -> Value {
    let schema = match parameter.syntax {
        Syntax::Header | Syntax::Text => json!({"type": "string"}),
        Syntax::Flag => json!({"anyOf": [{"type": "boolean"}, {"enum": ["", "0", "1"]}]}),
        Syntax::Duration => reference("Duration"),
        Syntax::Ttl => reference("Ttl"),
        Syntax::Level => reference("Level"),
        Syntax::Count => json!({"type": "integer", "minimum": 0, "maximum": u32::MAX}),
        Syntax::Integer => reference("Integer"),
    };
    let place = if parameter.syntax == Syntax::Header { "header" } else { "query" };
    json!({"name": parameter.name, "in": place, "description": parameter.meaning, "schema": schema})
}

fn responses(route: &Route) -> Value {
    let header = |meaning| json!({"description": meaning, "schema": {"type": "string"}});
    let etag = header("The key's version, in a strong keyspace.");
    let mut responses = errors(route);
    if route.result == Content::None {
        responses["204"] = json!({"description": "The write is done.", "headers": {"etag": etag}});
    } else {
        responses["200"] = json!({"description": "The result.", "content": content(route.result)});
    }
    if route.endpoint == Endpoint::Put {
        responses["204"]["headers"][CONTEXT.name] =
            header("In a causal keyspace, for the next write, unless the key has other values.");
    }
    if route.endpoint == Endpoint::Get {
        responses["200"]["description"] = "The value, or the JSON of a Redis collection.".into();
        responses["200"]["content"][JSON] = json!({"schema": reference("Value")});
        responses["200"]["headers"] = json!({
            "etag": etag,
            EXPIRES_AT: header("The expiry, in milliseconds since the Unix epoch."),
        });
        responses["300"] = json!({
            "description": "Siblings. Merge them, and put the result with this context.",
            "content": content(Content::Json("Entry")),
        });
        responses["304"] = json!({"description": "The value has one of the given ETags."});
        for status in ["200", "300", "404"] {
            responses[status]["headers"][CONTEXT.name] = header("For the next write of the key.");
        }
    }
    if route.parameters.iter().any(|parameter| parameter.name == SLOPPY.name) {
        for status in ["200", "204", "300", "404"] {
            if let Some(response) = responses.get_mut(status) {
                response["headers"][SLOPPY_QUORUM] =
                    header("`true` if a fallback node has counted towards the quorum.");
            }
        }
    }
    responses
}

fn errors(route: &Route) -> Value {
    let mut codes: Vec<&Code> = route.errors.iter().chain(&COMMON_ERRORS).collect();
    if route.body != Content::None {
        codes.extend(&BODY_ERRORS);
    }
    if route.method != Method::GET && route.scope != Scope::Node {
        codes.extend(&WRITE_ERRORS);
    }
    let mut meanings: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for code in codes {
        meanings
            .entry(code.status)
            .or_default()
            .push(format!("`{}`: {}.", code.name, code.meaning));
    }
    let mut responses = json!({
        "414": {"description": "The URL is too long."},
        "431": {"description": "The headers are too large, or too many."},
    });
    for (status, meanings) in meanings {
        responses[status.to_string()] =
            json!({"description": meanings.join(" "), "content": content(Content::Json("Error"))});
    }
    responses
}

fn content(content: Content) -> Value {
    match content {
        Content::None => json!({}),
        Content::Value => json!({BYTES: {"schema": {"type": "string", "format": "binary"}}}),
        Content::Text => json!({TEXT: {"schema": {"type": "string"}}}),
        Content::Events => {
            json!({EVENTS: {"schema": {"description": "The data of each event is a `Change`."}}})
        }
        Content::Json(name) => json!({JSON: {"schema": reference(name)}}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reference_has_its_schema() {
        let document = document();
        let text = document.to_string();
        let references: Vec<_> = text.split(r##""$ref":"#"##).skip(1).collect();
        assert!(references.len() > ROUTES.len());
        for reference in references {
            let pointer = &reference[..reference.find('"').unwrap()];
            assert!(document.pointer(pointer).is_some(), "{pointer}");
        }
    }
}
