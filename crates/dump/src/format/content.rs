//! What the first part of a file tells of its format, for files that are called something else.

use super::Format;

/// So much of a file is looked at.
pub(crate) const HEAD: usize = 64 * 1024;
/// And of that, so many lines that are not blank.
const LINES: usize = 20;

/// Another format that the file has, as far as can be told: nothing of it could be read in this
/// one.
pub(crate) fn looks_like(head: &[u8], format: Format) -> Option<Format> {
    // A tab at the end of a line stands before an empty value.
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
        Format::Tsv if !none_has(b'\t') => None,
        Format::Tsv if is_json => Some(Format::Jsonl),
        Format::Tsv => all_have(b",;").then_some(Format::Csv),
        Format::Jsonl if first.starts_with(b"{") || first.starts_with(b"[") => None,
        Format::Jsonl if all_have(b"\t") => Some(Format::Tsv),
        Format::Jsonl => (lines.len() > 1 && all_have(b",;")).then_some(Format::Csv),
        Format::Csv => is_json.then_some(Format::Jsonl),
    }
}

/// Whether the file tells of some value when it ends. Then one of which it tells nothing does not
/// end: so an export says it that was made when "never" was not written yet.
pub(crate) fn names_expiry(head: &[u8]) -> bool {
    let name = b"\"expires_at\"";
    head.windows(name.len()).any(|text| text == name)
}

/// Whether a line looks like text of a time before UTF-8. It is no more than a suspicion: any bytes
/// may be stored.
pub(crate) fn looks_like_old_text(line: &[u8]) -> bool {
    str::from_utf8(line).is_err()
        && !line.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t')
}

pub(crate) const OLD_TEXT: &str = "this is no UTF-8 and looks like an old code page; it is stored \
                                   as it is, --encoding windows-1252 would convert it";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_holds_another_format_is_known_by_its_first_lines() {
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
