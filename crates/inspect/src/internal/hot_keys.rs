//! The text of `kvctl hotkeys`, and the table that `top` shares with it.

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_client::{HotKey, HotKeys};

use super::figures::{byte_rate, cut, escaped, rate};

/// Columns to drop if the table is too wide, least useful first.
pub(super) const OPTIONAL_COLUMNS: [&str; 6] =
    ["BYTES/S", "+/-", "REPLICAS", "KEYSPACE", "SHARE", "ACCESS"];

/// The table of all hot keys, or a line that says that there are none.
pub fn text(hot: &HotKeys) -> String {
    if hot.keys.is_empty() {
        return "no hot keys\n".to_owned();
    }
    table(&hot.keys, usize::MAX).render(false)
}

/// Notes on the nodes and names that the table leaves out.
pub fn notes(hot: &HotKeys) -> Vec<String> {
    let silent = hot.members.iter().filter(|member| !member.has_answered());
    let mut notes: Vec<String> = silent
        .map(|member| {
            let reason = member.error.as_ref().unwrap_or(&member.answer);
            format!("note: requests to {} are not counted: {reason}", member.name)
        })
        .collect();
    if hot.keys.iter().any(|key| key.key.is_none()) {
        notes.push("note: hidden keys need the right `read` on their keyspace".to_owned());
    }
    notes
}

/// Keys are cut to `key_width`.
pub(super) fn table(keys: &[HotKey], key_width: usize) -> Table {
    let mut table = Table::new([
        ("ACCESS", Align::Left),
        ("RATE/S", Align::Right),
        ("+/-", Align::Right),
        ("SHARE", Align::Right),
        ("BYTES/S", Align::Right),
        ("REPLICAS", Align::Left),
        ("KEYSPACE", Align::Left),
        ("HOT KEY", Align::Left),
    ]);
    for key in keys {
        let name = match &key.key {
            Some(name) if key.truncated => escaped(name) + "...",
            Some(name) => escaped(name),
            None => "(hidden)".to_owned(),
        };
        table.row([
            Cell::from(&key.access),
            Cell::from(rate(key.per_second)),
            Cell::from(rate(key.error_per_second)),
            Cell::from(format!("{:.1}%", key.share * 100.0)),
            Cell::from(byte_rate(key.bytes_per_second)),
            Cell::from(escaped(key.replicas.join(","))),
            Cell::from(escaped(&key.keyspace)),
            Cell::from(cut(&name, key_width)),
        ]);
    }
    table
}

#[cfg(test)]
pub(super) mod tests {
    use kvorum_client::{Bytes, Respondent};
    use serde_json::json;

    use super::*;

    pub(in crate::internal) fn hot_key(name: Option<&[u8]>) -> HotKey {
        let mut key = HotKey::default();
        key.keyspace = "carts".into();
        key.key = name.map(Bytes::copy_from_slice);
        key.access = "read".into();
        key.per_second = 1200.0;
        key.error_per_second = 48.0;
        key.share = 0.052;
        key.bytes_per_second = 150_000.0;
        key.replicas = vec!["n2".into(), "n1".into()];
        key
    }

    #[test]
    fn keys_are_escaped_hidden_or_marked_as_cut() {
        let mut hot = HotKeys::default();
        hot.keys = vec![hot_key(Some(b"a\n\xff")), hot_key(None), hot_key(Some(b"long"))];
        hot.keys[2].truncated = true;
        let expected = concat!(
            "ACCESS  RATE/S  +/-  SHARE   BYTES/S  REPLICAS  KEYSPACE  HOT KEY\n",
            "read      1200   48   5.2%  150.0 kB  n2,n1     carts     a\\n\\xff\n",
            "read      1200   48   5.2%  150.0 kB  n2,n1     carts     (hidden)\n",
            "read      1200   48   5.2%  150.0 kB  n2,n1     carts     long...\n",
        );
        assert_eq!(text(&hot), expected);
        assert_eq!(notes(&hot), ["note: hidden keys need the right `read` on their keyspace"]);
        let keys = &serde_json::to_value(&hot).unwrap()["keys"];
        let name = |index: usize| json!([keys[index]["key"], keys[index]["key_encoding"]]);
        assert_eq!(
            [name(0), name(1), name(2)],
            [json!(["YQr/", "base64"]), json!([null, null]), json!(["long", "utf8"])]
        );
    }

    #[test]
    fn even_load_is_reported_with_the_nodes_that_it_does_not_cover() {
        let mut member = Respondent::default();
        member.name = "n3".into();
        member.error = Some("it is down".into());
        let mut hot = HotKeys::default();
        hot.members.push(member);
        assert_eq!(text(&hot), "no hot keys\n");
        assert_eq!(notes(&hot), ["note: requests to n3 are not counted: it is down"]);
    }
}
