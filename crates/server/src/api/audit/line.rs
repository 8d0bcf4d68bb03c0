//! The format of an audit line: one JSON object in printable ASCII, of bounded length.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kvorum_auth::TokenId;
use serde::Serialize;

use super::DropCause;

/// The longest text from a client that a line shows. No valid name is as long.
const MAX_TEXT_BYTES: usize = 256;

/// Who did what, and how it ended. It has no place for values or error messages, and a key only
/// where the operator has asked for keys.
#[derive(Clone, Debug)]
pub(in crate::api) struct Entry {
    /// `None` if the client could not be authenticated.
    pub(in crate::api) user: Option<Arc<str>>,
    /// The kind of credential.
    pub(in crate::api) auth: &'static str,
    pub(in crate::api) token_id: Option<TokenId>,
    pub(in crate::api) address: Option<SocketAddr>,
    pub(in crate::api) is_encrypted: bool,
    pub(in crate::api) action: &'static str,
    pub(in crate::api) keyspace: Option<Text>,
    pub(in crate::api) target: Option<Text>,
    pub(in crate::api) outcome: &'static str,
    pub(in crate::api) write: Option<Box<Write>>,
}

/// The further fields of a line about a write to one key.
#[derive(Clone, Debug, Serialize)]
pub(in crate::api) struct Write {
    command: &'static str,
    key: Option<Text>,
    key_encoding: Option<&'static str>,
}

impl Write {
    pub(in crate::api) fn new(command: &'static str, key: Option<&[u8]>) -> Self {
        let key = key.map(kvorum_monitor::json::text);
        let key_encoding = key.as_ref().map(|(_, encoding)| encoding.unwrap_or("utf8"));
        Self { command, key: key.map(|(text, _)| Text::new(&text)), key_encoding }
    }
}

/// Text that a client chose: bounded, and without a token that was pasted in place of a name.
#[derive(Clone, Debug, Serialize)]
pub(in crate::api) struct Text(String);

impl Text {
    pub(in crate::api) fn new(text: &str) -> Self {
        let shown = &text[..text.floor_char_boundary(MAX_TEXT_BYTES)];
        let shown = secret_start(shown).map_or(shown, |start| &shown[..start]);
        Self(if shown.len() < text.len() { format!("{shown}...") } else { text.to_owned() })
    }
}

/// Where the secret part of the first token starts: after `kvt_` or `kvk_`, the id and `_`.
fn secret_start(text: &str) -> Option<usize> {
    const PUBLIC_BYTES: usize = 4 + 16 + 1;
    let is_public_part = |part: &[u8]| match part {
        [b'k', b'v', b't' | b'k', b'_', id @ .., b'_'] => id.iter().all(u8::is_ascii_hexdigit),
        _ => false,
    };
    text.as_bytes().windows(PUBLIC_BYTES).position(is_public_part).map(|at| at + PUBLIC_BYTES)
}

impl Entry {
    pub(super) fn encode(&self, unix_ms: u64, node: &str, out: &mut Vec<u8>) {
        #[derive(Serialize)]
        struct Line<'a> {
            time: String,
            node: &'a str,
            user: Option<&'a str>,
            auth: &'a str,
            token_id: Option<String>,
            address: Option<SocketAddr>,
            tls: bool,
            action: &'a str,
            keyspace: &'a Option<Text>,
            target: &'a Option<Text>,
            outcome: &'a str,
            #[serde(flatten)]
            write: &'a Option<Box<Write>>,
        }
        let line = Line {
            time: time(unix_ms),
            node,
            user: self.user.as_deref(),
            auth: self.auth,
            token_id: self.token_id.map(|id| id.to_string()),
            address: self.address,
            tls: self.is_encrypted,
            action: self.action,
            keyspace: &self.keyspace,
            target: &self.target,
            outcome: self.outcome,
            write: &self.write,
        };
        append(&line, out);
    }
}

/// The line that stands in for `count` dropped lines.
pub(super) fn gap(unix_ms: u64, node: &str, cause: DropCause, count: u64) -> Vec<u8> {
    #[derive(Serialize)]
    struct Line<'a> {
        time: String,
        node: &'a str,
        action: &'a str,
        outcome: &'a str,
        count: u64,
    }
    let (time, mut out) = (time(unix_ms), Vec::new());
    append(&Line { time, node, action: "audit.dropped", outcome: cause.name(), count }, &mut out);
    out
}

fn time(unix_ms: u64) -> String {
    /// The end of the year 9999, beyond which RFC 3339 has no form.
    const MAX_MS: u64 = 253_402_300_799_999;
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.min(MAX_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

/// JSON allows Unicode line separators, terminal controls and direction marks in strings. They
/// could forge or hide a line in a viewer, so everything beyond printable ASCII is escaped.
fn append(line: &impl Serialize, out: &mut Vec<u8>) {
    let json = serde_json::to_string(line).expect("strings and numbers can be serialised");
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => out.push(byte),
            _ => out.extend(format!("\\u{unit:04x}").bytes()),
        }
    }
    out.push(b'\n');
}

#[cfg(test)]
pub(super) mod tests {
    use kvorum_auth::Token;

    use super::*;

    pub(in crate::api::audit) fn entry(action: &'static str, keyspace: &str) -> Entry {
        Entry {
            user: Some("shop".into()),
            auth: "token",
            token_id: Some(0xab.into()),
            address: Some(([192, 0, 2, 7], 4711).into()),
            is_encrypted: true,
            action,
            keyspace: Some(Text::new(keyspace)),
            target: None,
            outcome: "ok",
            write: None,
        }
    }

    fn line(keyspace: &str) -> String {
        let mut line = Vec::new();
        entry("put", keyspace).encode(86_400_123, "n1", &mut line);
        String::from_utf8(line).unwrap()
    }

    #[test]
    fn a_line_has_the_documented_fields() {
        let expected = concat!(
            r#"{"time":"1970-01-02T00:00:00.123Z","node":"n1","user":"shop","auth":"token","#,
            r#""token_id":"00000000000000ab","address":"192.0.2.7:4711","tls":true,"#,
            r#""action":"put","keyspace":"carts","target":null,"outcome":"ok"}"#,
            "\n"
        );
        assert_eq!(line("carts"), expected);
    }

    #[test]
    fn a_name_cannot_forge_a_line_or_control_a_terminal() {
        let name = "a\"}\n{\"user\":\"root\r\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}é🔑\\";
        let line = line(name);
        assert!(line.trim_end().bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{line}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap()["keyspace"], name);
    }

    #[test]
    fn a_long_name_is_cut() {
        assert_eq!(Text::new(&"日".repeat(10_000)).0, "日".repeat(85) + "...");
        assert!(line(&"\0".repeat(10_000)).len() < 2048);
    }

    #[test]
    fn a_token_in_place_of_a_name_loses_its_secret() {
        for token in [Token::from_random([7; 32]), Token::from_cluster_key(&[7; 32])] {
            let shown = Text::new(&format!("é {}", token.expose())).0;
            assert_eq!(shown, format!("é {}{}_...", &token.expose()[..4], token.id()));
        }
        assert_eq!(Text::new("kvt_an_ordinary_keyspace_name").0, "kvt_an_ordinary_keyspace_name");
    }
}
