//! Detects a file's format from its first bytes, for files with a misleading name.

use super::Format;

/// Number of bytes inspected.
pub(crate) const HEAD: usize = 64 * 1024;
/// Number of non-blank lines inspected within those bytes.
const LINES: usize = 20;

/// Returns the format that the file appears to have, if none of it could be read as `format`.
pub(crate) fn looks_like(head: &[u8], format: Format) -> Option<Format> {
    // Do not trim the lines: a trailing tab precedes an empty value.
    let lines = head
        .split(|byte| matches!(byte, b'\n' | b'\r'))
        .filter(|line| !line.trim_ascii().is_empty());
    let lines: Vec<&[u8]> = lines.take(LINES).collect();
    let first = lines.first()?.trim_ascii();
    let all_have = |separators: &[u8]| {
        lines.iter().all(|line| line.iter().any(|byte| separators.contains(byte)))
    };
    let none_has = |separator: u8| lines.iter().all(|line| !line.contains(&separator));
    let is_json =
        first.starts_with(b"{\"") || first == b"{" || first.starts_with(b"[{") || first == b"[";
    match format {
        // The later lines of JSON may be indented with tabs.
        Format::Tsv if is_json && !lines[0].contains(&b'\t') => Some(Format::Jsonl),
        Format::Tsv if !none_has(b'\t') => None,
        Format::Tsv => all_have(b",;").then_some(Format::Csv),
        Format::Jsonl if first.starts_with(b"{") || first.starts_with(b"[") => None,
        Format::Jsonl if all_have(b"\t") => Some(Format::Tsv),
        Format::Jsonl => (lines.len() > 1 && all_have(b",;")).then_some(Format::Csv),
        Format::Csv | Format::Cqlsh => is_json.then_some(Format::Jsonl),
        Format::Etcd | Format::Consul | Format::Rdb => None,
    }
}

/// Whether the file specifies an expiry for any value. If so, values without one never expire:
/// older exports omitted the field instead of writing null.
pub(crate) fn mentions_expiry(head: &[u8]) -> bool {
    let name = b"\"expires_at\"";
    head.windows(name.len()).any(|text| text == name)
}

/// Whether a line looks like text in a legacy code page. This is only a heuristic, since any bytes
/// may be stored.
pub(crate) fn looks_like_legacy_text(line: &[u8]) -> bool {
    str::from_utf8(line).is_err()
        && !line.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t')
}

pub(crate) const LEGACY_TEXT_NOTE: &str = "\
    the line is not UTF-8 and looks like a legacy code page; it is stored unchanged, \
    --encoding windows-1252 would convert it";

pub(crate) const TOTAL_NOTE: &str = "\
    this looks like a row of totals, but is read like any other; if it is not data, remove it \
    from the file and delete its key";

/// Whether a cell is the label that spreadsheets give to a row of totals.
pub(crate) fn looks_like_total(cell: &[u8]) -> bool {
    let label = cell.trim_ascii();
    let label = label.strip_suffix(b":").unwrap_or(label);
    ["total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt", "totale", "totaal"]
        .iter()
        .any(|usual| label.eq_ignore_ascii_case(usual.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_format_is_detected_from_the_first_lines() {
        for (head, read_as, found) in [
            ("a,b\n", Format::Tsv, Some(Format::Csv)),
            ("a;b\r\n\r\nc;d", Format::Tsv, Some(Format::Csv)),
            ("{\"key\":\"a\",\"value\":\"b\"}", Format::Tsv, Some(Format::Jsonl)),
            ("[\n{\"key\":\"a\",\"value\":\"b\"}]", Format::Tsv, Some(Format::Jsonl)),
            ("a\tb,c\n", Format::Tsv, None),
            ("user,1\t\nuser,2\t\n", Format::Tsv, None),
            ("{\"a\":1}\t\n", Format::Tsv, None),
            ("one, without a tab\na\tb\n", Format::Tsv, None),
            ("no tab\n", Format::Tsv, None),
            ("", Format::Tsv, None),
            ("a\tb\n", Format::Jsonl, Some(Format::Tsv)),
            ("key,value\na,b\n", Format::Jsonl, Some(Format::Csv)),
            ("not json, alas", Format::Jsonl, None),
            ("{\"key\":\"a\"}\nx,\t", Format::Jsonl, None),
            ("{\"key\":\"a\"}\n", Format::Csv, Some(Format::Jsonl)),
            ("a\tb\n", Format::Csv, None),
        ] {
            assert_eq!(looks_like(head.as_bytes(), read_as), found, "{head:?} as {read_as}");
        }
    }
}
