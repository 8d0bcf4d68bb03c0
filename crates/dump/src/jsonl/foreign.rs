//! The JSON that etcd and Consul export. Both have the fields `key` and `value`, like our own
//! format, but encode the value in base64. etcd encodes the key too.

use std::io;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Json;

use super::document::Documents;
use super::{Encoding, bytes};
use crate::error::malformed;
use crate::format::content::HEAD;
use crate::limits::check_json;
use crate::{BadLine, Expiry, Format, Record, Value};

/// An element of `kvs` in the output of `etcdctl get -w json`. Empty and zero fields are omitted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EtcdEntry {
    key: String,
    value: Option<String>,
    /// A number, or text from the HTTP gateway.
    lease: Option<Json>,
    #[serde(rename = "create_revision")]
    _create_revision: IgnoredAny,
    #[serde(rename = "mod_revision")]
    _mod_revision: IgnoredAny,
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
}

/// The object around `kvs`.
#[derive(Deserialize)]
struct EtcdResponse {
    #[serde(rename = "header")]
    _header: IgnoredAny,
    /// Whether a limit has cut the list short.
    #[serde(default)]
    more: bool,
}

/// An element of the output of `consul kv export`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConsulEntry {
    key: String,
    flags: u64,
    value: String,
    namespace: Option<String>,
    partition: Option<String>,
}

/// Returns the format of a JSON file that starts with `head`. Other files may have the same
/// fields, so all entries in the head must have exactly those of an export, and valid base64.
///
/// # Errors
/// If the file looks like an export of Consul. Anybody's JSON may have `key`, `flags` and `value`,
/// and a word such as `test` is valid base64, so only the user knows whether to decode it.
pub(crate) fn detect(head: &[u8]) -> io::Result<Format> {
    if is_etcd_response(head) {
        return Ok(Format::Etcd);
    }
    let objects = objects_in(head);
    if objects.is_empty() {
        Ok(Format::Jsonl)
    } else if objects.iter().all(|object| parse_etcd(object).is_ok()) {
        Ok(Format::Etcd)
    } else if head.trim_ascii_start().starts_with(b"[")
        && objects.iter().all(|object| parse_consul(object).is_ok())
    {
        let message = "it has the fields of `consul kv export`; pass --format consul to decode \
                       its values from base64, or --format jsonl to store them as they are";
        Err(malformed(message.into()))
    } else {
        Ok(Format::Jsonl)
    }
}

/// Whether the file is the whole output of `etcdctl`, and not only its entries.
pub(super) fn is_etcd_response(head: &[u8]) -> bool {
    let start: Vec<u8> =
        head.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).take(256).collect();
    let has = |text: &[u8]| start.windows(text.len()).any(|window| window == text);
    // `jq --sort-keys` puts the count first.
    (start.starts_with(b"{\"header\":") || start.starts_with(b"{\"count\":"))
        && has(b"\"header\":{\"cluster_id\":")
}

/// Whether no entry in the head of an export of etcd has a value, as with `--keys-only`.
pub(super) fn has_only_keys(head: &[u8]) -> bool {
    let objects = objects_in(head);
    let lacks_value = |object: &Vec<u8>| {
        serde_json::from_slice::<EtcdEntry>(object).is_ok_and(|entry| entry.value.is_none())
    };
    !objects.is_empty() && objects.iter().all(lacks_value)
}

/// Checks the text around the entries of etcd, and returns whether it says that some are missing.
pub(super) fn is_partial(envelope: &[u8]) -> Result<bool, BadLine> {
    let mut is_partial = false;
    for response in serde_json::Deserializer::from_slice(envelope).into_iter::<EtcdResponse>() {
        let response = response.map_err(|_| {
            BadLine("the JSON around \"kvs\" is not that of etcdctl; is the file truncated?".into())
        })?;
        // Of several pages, the last one tells.
        is_partial = response.more;
    }
    Ok(is_partial)
}

/// Returns the record, and the names of the fields whose data it lacks.
pub(super) fn parse_etcd(text: &[u8]) -> Result<(Record, Vec<String>), BadLine> {
    let entry: EtcdEntry = from_json(text, "etcdctl get -w json")?;
    let mut lost = Vec::new();
    // The export has only the id of a lease, and not its expiry.
    if entry.lease.is_some_and(|lease| lease != 0 && lease != "0") {
        lost.push("lease".to_owned());
    }
    let key = bytes("key", entry.key, Encoding::Base64)?;
    let value = bytes("value", entry.value.unwrap_or_default(), Encoding::Base64)?;
    Ok((Record::new(key, vec![Value::new(value, Expiry::Unspecified)]), lost))
}

/// Returns the record, and the names of the fields whose data it lacks.
pub(super) fn parse_consul(text: &[u8]) -> Result<(Record, Vec<String>), BadLine> {
    let entry: ConsulEntry = from_json(text, "consul kv export")?;
    let mut lost = Vec::new();
    if entry.flags != 0 {
        lost.push("flags".to_owned());
    }
    for (name, field) in [("namespace", entry.namespace), ("partition", entry.partition)] {
        if field.is_some_and(|field| field != "default") {
            lost.push(name.to_owned());
        }
    }
    let value = bytes("value", entry.value, Encoding::Base64)?;
    Ok((Record::new(entry.key.into(), vec![Value::new(value, Expiry::Unspecified)]), lost))
}

/// Advice for an object of our own format whose unknown fields are typical of these exports.
pub(super) fn advice(unknown: &[String]) -> &'static str {
    let has = |name: &str| unknown.iter().any(|field| field.eq_ignore_ascii_case(name));
    if has("mod_revision") {
        ". If this is an export of etcd, --format etcd decodes its base64"
    } else if has("flags") {
        ". Consul writes values in base64: --format consul decodes the output of `consul kv export`"
    } else {
        ""
    }
}

fn from_json<'a, T: Deserialize<'a>>(text: &'a [u8], command: &str) -> Result<T, BadLine> {
    check_json(text)?;
    serde_json::from_slice(text)
        .map_err(|error| BadLine(format!("this is not an entry of `{command}`: {error}")))
}

/// The complete objects in the head of a file.
fn objects_in(head: &[u8]) -> Vec<Vec<u8>> {
    let mut documents = Documents::new(head, 0);
    if is_etcd_response(head) {
        documents.keep_envelope();
    }
    let mut objects = Vec::new();
    while let Ok(Some((_, Some(object)))) = documents.next() {
        objects.push(object);
    }
    if head.len() == HEAD {
        objects.pop();
    }
    objects
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use crate::{Format, ReadOptions, Reader};

    const HEADER: &str = r#""header":{"cluster_id":14841639068965178418,"revision":3}"#;
    const HOST: &str =
        r#"{"key":"aG9zdA==","create_revision":2,"mod_revision":2,"version":1,"value":"ZGI="}"#;
    const EMPTY: &str = r#"{"key":"ZQ==","create_revision":3,"mod_revision":3,"version":1}"#;

    /// Returns `key=value` for each record, and the message for each failure.
    fn read(file: &str, options: ReadOptions) -> Vec<String> {
        let reader = match Reader::new(Cursor::new(file.to_owned()), options) {
            Ok(reader) => reader,
            Err(error) => return vec![error.to_string()],
        };
        let mut found = Vec::new();
        for entry in reader {
            found.push(match entry.map(|entry| entry.record) {
                Ok(Ok(record)) => {
                    format!(
                        "{}={}",
                        record.key.escape_ascii(),
                        record.values[0].bytes.escape_ascii()
                    )
                }
                Ok(Err(bad)) => bad.to_string(),
                Err(error) => error.to_string(),
            });
        }
        found
    }

    fn detected(file: &str) -> Vec<String> {
        read(file, ReadOptions::default())
    }

    fn accepting_loss(file: &str) -> Vec<String> {
        read(file, ReadOptions { ignore_unknown_fields: true, ..ReadOptions::default() })
    }

    #[test]
    fn the_output_of_etcdctl_is_decoded_whole_or_in_part() {
        let whole = format!(r#"{{{HEADER},"kvs":[{HOST},{EMPTY}],"count":2}}"#);
        let sorted: serde_json::Value = serde_json::from_str(&whole).unwrap();
        for file in [
            format!("{sorted:#}"),
            format!("[{HOST},{EMPTY}]"),
            format!("{HOST}\n{EMPTY}\n"),
            whole,
        ] {
            assert_eq!(detected(&file), ["host=db", "e="], "{file}");
        }
        assert!(detected(&format!("{{{HEADER}}}")).is_empty());
    }

    #[test]
    fn the_output_of_etcdctl_may_be_longer_than_any_line() {
        let large = HOST.replace("ZGI=", &"QUFB".repeat(250_000));
        let file = format!(r#"{{{HEADER},"kvs":[{}]}}"#, vec![large; 17].join(","));
        let reader = Reader::new(Cursor::new(file), ReadOptions::default()).unwrap();
        let sizes: Vec<_> = reader.map(|entry| entry.unwrap().record.unwrap().size()).collect();
        assert_eq!(sizes, [750_004; 17]);
    }

    #[test]
    fn an_incomplete_output_of_etcdctl_is_reported() {
        let leased = HOST.replace('}', r#","lease":7587}"#);
        for (rest, words, accepted) in [
            (format!(r#"[{HOST}],"more":true,"count":9}}"#), "--limit", "host=db"),
            (format!("[{EMPTY}]}}"), "--keys-only", "e="),
            (format!("[{leased}]}}"), "would be lost: lease", "host=db"),
        ] {
            let file = format!(r#"{{{HEADER},"kvs":{rest}"#);
            assert!(detected(&file).last().unwrap().contains(words), "{file}");
            assert_eq!(accepting_loss(&file), [accepted]);
        }
        for rest in [format!("[{HOST}"), format!("[{HOST}]")] {
            let found = accepting_loss(&format!(r#"{{{HEADER},"kvs":{rest}"#));
            assert!(found[1].contains("truncated"), "{found:?}");
        }
    }

    #[test]
    fn the_output_of_consul_is_decoded_only_on_request() {
        let file = "[\n\t{\n\t\t\"key\": \"app/\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"\"\n\t},\n\
                    \t{\n\t\t\"key\": \"app/host\",\n\t\t\"flags\": 42,\n\t\t\"value\": \"ZGI=\"\n\
                    \t}\n]\n";
        for found in [detected(file), accepting_loss(file)] {
            assert!(found.len() == 1 && found[0].contains("--format consul"), "{found:?}");
        }
        let as_consul = ReadOptions { format: Some(Format::Consul), ..ReadOptions::default() };
        assert!(read(file, as_consul.clone())[1].contains("would be lost: flags"));
        let accepting = ReadOptions { ignore_unknown_fields: true, ..as_consul };
        assert_eq!(read(file, accepting), ["app/=", "app/host=db"]);
    }

    #[test]
    fn other_json_with_the_fields_of_consul_is_not_decoded() {
        let object = r#"{"key":"a","flags":0,"value":"test"}"#;
        let other = r#"{"key":"b","flags":0,"value":"plain text"}"#;
        assert_eq!(accepting_loss(&format!("[{object},{other}]")), ["a=test", "b=plain text"]);
        assert!(detected(object)[0].contains("--format consul"));
        let as_jsonl = ReadOptions {
            format: Some(Format::Jsonl),
            ignore_unknown_fields: true,
            ..ReadOptions::default()
        };
        assert_eq!(read(&format!("[{object}]"), as_jsonl), ["a=test"]);
    }
}
