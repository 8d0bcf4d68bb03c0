//! The text of `kvctl get`, for strings.

use kvorum_client::{Bytes, Got};
use kvorum_dump::{Expiry, OutputFormat, Record, Value};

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

#[cfg(test)]
mod tests {
    use kvorum_client::{Replicas, Timestamp, Version, json};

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
