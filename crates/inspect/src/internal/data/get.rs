//! The text of `kvctl get`.

use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Got, ValueType, json};
use kvorum_dump::{Expiry, OutputFormat, Record, Value};
use kvorum_json::Shown;

use super::collection;

/// Format of the text output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// One value per line.
    Values,
    /// `key<TAB>value`, escaped as in `scan`. Used for multiple keys.
    Pairs,
    /// Only the bytes of the value.
    Raw,
}

/// The values of a key, newest first. [`Style::Raw`] shows only the newest.
pub fn shown(key: &Bytes, got: &Got, style: Style) -> Vec<u8> {
    let mut text = Vec::new();
    for version in &got.versions {
        match style {
            Style::Raw => return version.value.to_vec(),
            Style::Values => {
                text.extend_from_slice(&version.value);
                text.push(b'\n');
            }
            Style::Pairs => {
                let value = Value::new(version.value.clone(), Expiry::Unspecified);
                OutputFormat::Tsv.write(&Record::new(key.clone(), vec![value]), &mut text);
            }
        }
    }
    text
}

/// The elements of a collection. Fails for [`Style::Raw`].
pub fn shown_collection(
    key: &[u8],
    value_type: ValueType,
    elements: &Shown,
    style: Style,
) -> Result<Vec<u8>, Failure> {
    let mut text = Vec::new();
    match style {
        Style::Raw => {
            let message = format!(
                "--raw prints only strings, but {} is a {value_type}; omit it, or use -o json",
                quoted(key)
            );
            return Err(Failure::new(Exit::Refused, message));
        }
        Style::Values => text = format!("{elements}\n").into(),
        Style::Pairs => collection::write_pair(key, elements, &mut text),
    }
    Ok(text)
}

/// Says how to replace the siblings of a key.
pub fn siblings_note(key: &[u8], got: &Got) -> String {
    let (count, context) =
        (got.versions.len(), json::encode_context(&got.context).unwrap_or_default());
    format!(
        "{} has {count} siblings, newest first; put a value with --context {context} to \
         replace them",
        quoted(key)
    )
}

/// Explains why `--raw` cannot print a key with siblings.
pub fn raw_siblings_failure(key: &[u8], got: &Got) -> Failure {
    let message = format!(
        "--raw prints one value, but {} has {} siblings; read them with -o json and put their \
         merge with its context, or add --newest",
        quoted(key),
        got.versions.len()
    );
    Failure::new(Exit::Refused, message)
}

#[cfg(test)]
mod tests {
    use kvorum_client::{Replicas, Timestamp, Version};

    use super::*;

    fn got(values: &[&'static [u8]]) -> Got {
        let version = |value: &&'static [u8]| Version {
            value: (*value).into(),
            actor: 0xab,
            timestamp: Timestamp(7 << 16 | 2),
            expires_at_ms: None,
        };
        let replicas = Replicas { wanted: 2, answered: 2, agreed: 1, sloppy: false };
        let context = if values.is_empty() { &b""[..] } else { b"\xff\xfe" };
        Got { versions: values.iter().map(version).collect(), context: context.into(), replicas }
    }

    #[test]
    fn json_shape_is_stable() {
        let text =
            |key: &[u8], values| serde_json::to_string(&json::get(key, &got(values), 0)).unwrap();
        let replicas = r#""replicas":{"wanted":2,"answered":2,"agreed":1,"sloppy":false}}"#;
        let rest = concat!(
            r#""actor":"00000000000000ab","timestamp":"7.2","expires_at":null,"#,
            r#""expires_in_ms":null}],"context":"__4","#
        );
        let plain = r#"{"key":"k","found":true,"values":[{"value":"v","encoding":"utf8","#;
        assert_eq!(text(b"k", &[b"v"]), [plain, rest, replicas].concat());
        let encoded = concat!(
            r#"{"key":"/w==","key_encoding":"base64","found":true,"#,
            r#""values":[{"value":"/g==","encoding":"base64","#
        );
        assert_eq!(text(b"\xff", &[b"\xfe"]), [encoded, rest, replicas].concat());
        assert_eq!(
            text(b"k", &[]),
            format!(r#"{{"key":"k","found":false,"values":[],"context":null,{replicas}"#)
        );
    }

    #[test]
    fn values_are_printed_raw_or_as_tsv_for_multiple_keys() {
        let got = got(&[b"a\xff", b""]);
        let shown = |style| shown(&"k\t".into(), &got, style);
        assert_eq!(shown(Style::Values), b"a\xff\n\n");
        assert_eq!(shown(Style::Raw), b"a\xff");
        assert_eq!(shown(Style::Pairs), b"k\\t\ta\xff\nk\\t\t\n");
    }
}
