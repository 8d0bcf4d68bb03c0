//! `kvctl get`: reads one or more keys, sequentially.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Error, GetOptions, Got, TypedGot, json};
use kvorum_dump::{Expiry, OutputFormat, Record, Value};
use kvorum_json::Shown;

use crate::KVCTL;
use crate::args::{self, GetArgs};
use crate::data::collection;
use crate::data::several::MissingKeys;
use crate::output::terminal::print_data;
use crate::output::{amended, note_fallback, print, print_json, quoted, unix_ms};
use crate::target::{Target, key_action};

pub(crate) async fn run(target: &Target, get: GetArgs) -> Result<(), Failure> {
    if get.show_context && get.keys.len() > 1 {
        return Err(Failure::new(
            Exit::Usage,
            "--show-context applies to a single key; specify only one",
        ));
    }
    if get.raw && target.wants_json() {
        return Err(Failure::new(
            Exit::Usage,
            "--raw cannot be combined with -o json; omit one of them",
        ));
    }
    let style = match (get.raw, get.keys.len()) {
        (true, _) => Style::Raw,
        (false, 1) => Style::Values,
        (false, _) => Style::Pairs,
    };
    let options = GetOptions::new().level(get.read).consistency(get.quorum.consistency());
    let mut several = MissingKeys::default();
    for key in get.keys.iter().cloned().map(args::bytes) {
        several.add(one(target, key, &options, style, &get).await)?;
    }
    several.end()
}

/// Format of the text output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// One value per line.
    Values,
    /// `key<TAB>value`, escaped as in `scan`. Used for multiple keys.
    Pairs,
    /// Only the bytes of the value.
    Raw,
}

async fn one(
    target: &Target,
    key: Bytes,
    options: &GetOptions,
    style: Style,
    get: &GetArgs,
) -> Result<(), Failure> {
    let got = target.client.get_typed(key.clone(), options).await;
    if let Err(error @ Error::Precondition { .. }) = &got
        && let Some(outline) = collection::outline(&target.client, &key).await
    {
        let failure = Failure::of(&key_action("read", &key), error);
        return Err(amended(failure, |message| format!("{message}; it is {outline}")));
    }
    let TypedGot { mut got, value_type, .. } =
        got.map_err(|error| Failure::offering("-r", &key_action("read", &key), &error))?;
    if get.show_context {
        let none = || {
            format!("cannot show the context of {}: the node has none yet; try again", quoted(&key))
        };
        let context = json::encode_context(&got.context)
            .ok_or_else(|| Failure::new(Exit::Unavailable, none()))?;
        return print(format!("{context}\n").as_bytes());
    }
    if let Some(elements) = collection::elements(&key, value_type, &got.versions)? {
        if target.wants_json() {
            return print_json(&json::get_as(&key, &got, &elements, unix_ms()));
        }
        let message = format!(
            "--raw prints only strings, but {} is a {value_type}; omit it, or use -o json",
            quoted(&key)
        );
        let text = shown_collection(&key, &elements, style);
        print_data(&text.ok_or_else(|| Failure::new(Exit::Refused, message))?)?;
        collection::note_length(&key, &elements);
        return Ok(());
    }
    if get.newest {
        got.versions.truncate(1);
    }
    if style == Style::Raw && got.try_value().is_err() {
        let message = format!(
            "--raw prints one value, but {} has {} siblings; read them with -o json and put their \
             merge with its context, or add --newest",
            quoted(&key),
            got.versions.len()
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    let found = !got.versions.is_empty();
    if target.wants_json() {
        print_json(&json::get(&key, &got, unix_ms()))?;
    } else {
        print_data(&shown(&key, &got, style))?;
        note_fallback(&got.replicas);
        if got.versions.len() > 1 && style != Style::Raw {
            let (count, context) =
                (got.versions.len(), json::encode_context(&got.context).unwrap_or_default());
            KVCTL.complain(&format!(
                "{} has {count} siblings, newest first; put a value with --context {context} to \
                 replace them",
                quoted(&key)
            ));
        }
    }
    if found {
        return Ok(());
    }
    let message = format!("there is no key {} in {}", quoted(&key), target.keyspace_phrase());
    Err(Failure::new(Exit::Nothing, message))
}

fn shown_collection(key: &[u8], elements: &Shown, style: Style) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    match style {
        Style::Raw => return None,
        Style::Values => text = format!("{elements}\n").into(),
        Style::Pairs => collection::write_pair(key, elements, &mut text),
    }
    Some(text)
}

fn shown(key: &Bytes, got: &Got, style: Style) -> Vec<u8> {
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
