//! The schemas of the JSON in requests and responses.

use serde_json::{Map, Value, json};

use crate::request::body::MAX_ITEMS;

pub(super) fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

pub(super) fn all() -> Map<String, Value> {
    let schemas = [scalars(), requests(), values(), results()].into_iter().flatten();
    schemas.map(|(name, schema)| (name.to_owned(), schema)).collect()
}

const INTEGER_PATTERN: &str = r"^[+-]?[0-9]+(\.0*)?$";

type Schemas = Vec<(&'static str, Value)>;

fn scalars() -> Schemas {
    let duration = r"^( ?[0-9]+(\.[0-9]+)? ?(ms|s|sec|m|min|h|hours?|d|days?|w|months?|y))+$";
    let levels = ["one", "two", "three", "quorum", "all", "local_quorum", "each_quorum"];
    let replicas = json!({"type": "integer", "minimum": 1, "maximum": 64});
    let encoding = "How a string stands for bytes. The default is utf8.";
    vec![
        (
            "Duration",
            json!({"type": "string", "pattern": duration, "examples": ["30s", "5m", "2h"]}),
        ),
        (
            "Ttl",
            json!({"anyOf": [
                reference("Duration"),
                {"type": "integer", "minimum": 1, "description": "Seconds."},
                {"type": "string", "pattern": INTEGER_PATTERN},
            ]}),
        ),
        ("Level", json!({"anyOf": [{"enum": levels}, replicas]})),
        ("Integer", json!({"type": "integer", "minimum": i64::MIN, "maximum": i64::MAX})),
        ("IntegerString", json!({"type": "string", "pattern": INTEGER_PATTERN})),
        ("Encoding", json!({"enum": ["utf8", "base64", null], "description": encoding})),
        ("Version", described("string", "A decimal number that rises with every change.")),
        ("Cursor", described("string", "The place from which a watch continues.")),
        ("Expiry", or_null(described("integer", "Milliseconds since the Unix epoch."))),
    ]
}

fn requests() -> Schemas {
    let ttl = or_null(reference("Ttl"));
    let integer = json!({"anyOf": [reference("Integer"), reference("IntegerString")]});
    let context = or_null(described("string", "Only in a batch: the causal context of a get."));
    let encoding = reference("Encoding");
    let operation = |name: &str, fields| closed(object(&[name], json!({name: closed(fields)})));
    let put =
        json!({"value": {"type": "string"}, "encoding": encoding, "ttl": ttl, "context": context});
    let operations = [
        operation("get", keyed(&[], json!({}))),
        operation("put", keyed(&["value"], put)),
        operation("delete", keyed(&[], json!({"context": context}))),
        operation("incr", keyed(&[], json!({"by": integer, "ttl": ttl}))),
    ];
    let tests = json!({
        "value": {"type": ["string", "null"]},
        "encoding": encoding,
        "version": {"type": ["string", "number", "null"]},
        "absent": {"type": ["boolean", "null"]},
        "at_least": or_null(integer),
    });
    let mut condition = closed(keyed(&[], tests));
    condition["description"] = "It has one of `value`, `version`, `absent` and `at_least`.".into();
    let list = |name| json!({"type": "array", "items": reference(name), "maxItems": MAX_ITEMS});
    let otherwise = or_null(list("Operation"));
    let branches = json!({"if": list("Condition"), "then": list("Operation"), "else": otherwise});
    vec![
        ("Operation", json!({"oneOf": operations})),
        ("Condition", condition),
        ("Transaction", closed(object(&[], branches))),
        ("Batch", closed(object(&["operations"], json!({"operations": list("Operation")})))),
    ]
}

fn values() -> Schemas {
    let fields = |type_field: &str| {
        json!({
            "value": {"type": ["string", "array", "object"]},
            "encoding": reference("Encoding"),
            "field_encoding": reference("Encoding"),
            type_field: described("string", "The type of a Redis collection."),
            "omitted": described("boolean", "The collection is too large to show."),
            "length": described("integer", "The number of elements that are omitted, if known."),
            "version": reference("Version"),
            "expires_at": reference("Expiry"),
        })
    };
    let mut change = fields("value_type");
    change["type"] = json!({"enum": ["put", "delete", "expire"]});
    change["cursor"] = reference("Cursor");
    let entry = json!({"values": array("Value"), "context": {"type": "string"}});
    let counter = json!({
        "value": reference("Integer"),
        "value_string": reference("IntegerString"),
        "version": reference("Version"),
    });
    vec![
        ("Value", object(&["expires_at"], fields("type"))),
        ("Entry", keyed(&[], entry)),
        ("Counter", keyed(&["value", "value_string", "version"], counter)),
        ("StepResult", keyed(&[], fields("value_type"))),
        ("Change", keyed(&["type", "version", "cursor"], change)),
    ]
}

fn results() -> Schemas {
    let error = json!({
        "error": described("string", "What failed, and what to do."),
        "code": {"type": "string"},
        "outcome": {"enum": ["rejected", "indeterminate"]},
    });
    let replicas = json!({
        "wanted": {"type": "integer"},
        "answered": {"type": "integer"},
        "agreed": {"type": "integer"},
        "sloppy": {"type": "boolean"},
    });
    let page = json!({
        "rows": array("Entry"),
        "next": or_null(described("string", "Continues the listing. It is null at the end.")),
        "replicas": reference("Replicas"),
        "cursor": reference("Cursor"),
    });
    let transacted = json!({
        "succeeded": described("boolean", "Whether all conditions held, so that `then` has run."),
        "version": reference("Version"),
        "results": array("StepResult"),
        "cursor": reference("Cursor"),
        "replicas": reference("Replicas"),
    });
    let stored = json!({
        "stored": {"const": true},
        "version": reference("Version"),
        "context": {"type": "string"},
    });
    let outcomes = [
        json!({"allOf": [reference("Entry"), {"required": ["values"]}]}),
        keyed(&["stored"], stored),
        keyed(&["deleted"], json!({"deleted": {"const": true}})),
        reference("Counter"),
        keyed(&["error", "code", "outcome"], error.clone()),
    ];
    let batch = json!({
        "failed": described("integer", "The number of results that are errors."),
        "results": array("BatchResult"),
    });
    vec![
        ("Error", object(&["error", "code", "outcome"], error)),
        ("Replicas", object(&["wanted", "answered", "agreed", "sloppy"], replicas)),
        ("Page", object(&["rows", "next", "replicas"], page)),
        ("Transacted", object(&["succeeded", "version", "results", "cursor"], transacted)),
        ("BatchResult", json!({"oneOf": outcomes})),
        ("BatchResults", object(&["failed", "results"], batch)),
        ("Description", json!({"type": "object"})),
    ]
}

fn described(json_type: &str, meaning: &str) -> Value {
    json!({"type": json_type, "description": meaning})
}

fn or_null(schema: Value) -> Value {
    json!({"anyOf": [schema, {"type": "null"}]})
}

fn array(name: &str) -> Value {
    json!({"type": "array", "items": reference(name)})
}

fn object(required: &[&str], properties: Value) -> Value {
    json!({"type": "object", "required": required, "properties": properties})
}

/// An object with a key besides these properties.
fn keyed(required: &[&str], mut properties: Value) -> Value {
    properties["key"] = json!({"type": "string"});
    properties["key_encoding"] = reference("Encoding");
    object(&[&["key"], required].concat(), properties)
}

/// Requests have no further fields. Responses may gain some.
fn closed(mut schema: Value) -> Value {
    schema["additionalProperties"] = false.into();
    schema
}
