//! Refuses a spreadsheet's table that TSV would misread. Exports must import, so lines that an
//! export may have written get notes instead, except for a likely header.

use super::is_blank;
use super::notes::{cells, has_header};

/// The number of lines that are inspected.
const SAMPLE: usize = 10;
const HEADER: &str = "looks like a header, which tsv would store as an entry";

/// `is_from_editor` says that the file has a byte-order mark which an export would not have.
pub(super) fn check(head: &[u8], is_from_editor: bool, from_line: u64) -> Result<(), String> {
    let lines: Vec<&[u8]> = head.split_inclusive(|byte| *byte == b'\n').take(SAMPLE).collect();
    // The head may end within its last line.
    let is_cut = |line: &[u8]| !line.ends_with(b"\n") && cells(line).count() == 1;
    let is_exported =
        |line: &[u8]| cells(line).count() == 2 && !line.contains(&b'\r') && !is_blank(line);
    let may_be_export =
        !is_from_editor && lines.iter().all(|line| is_exported(line) || is_cut(line));
    let mut rows = Vec::new();
    for (number, line) in (1..).zip(&lines) {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        // Skipping a header does not help if it puts the columns in another order.
        let is_pair = line.eq_ignore_ascii_case(b"key\tvalue");
        // In the first line the pair is far more likely a header than an exported entry.
        let is_harmless = is_pair && (number < from_line || may_be_export && number > 1);
        if names_key_and_value(line) && !is_harmless {
            return Err(advice(number, HEADER));
        }
        if number >= from_line && !is_blank(line) {
            rows.push((number, line));
        }
    }
    let Some(&(number, first)) = rows.first() else { return Ok(()) };
    let texts: Vec<&[u8]> = rows.iter().map(|(_, line)| *line).collect();
    let has_value = |line: &[u8]| cells(line).skip(1).any(|cell| !cell.is_empty());
    let titles = texts.iter().position(|line| has_value(line)).unwrap_or(0);
    if cells(texts[titles]).count() == 2 && has_header(&texts[titles..]) {
        return Err(advice(rows[titles].0, HEADER));
    }
    if may_be_export {
        return Ok(());
    }
    let has_entries_after_gap =
        rows.get(1).is_some_and(|&(next, line)| next > number + 1 && has_value(line));
    // Without a tab, a title is a bad line, and is not stored.
    if first.contains(&b'\t') && !has_value(first) && has_entries_after_gap {
        return Err(format!(
            "line {number} may be a title or an entry; skip a title with --from-line {}, or store \
             the line with --format tsv",
            number + 1
        ));
    }
    if cells(first).count() > 2 && has_header(&texts) {
        return Err(advice(number, "looks like the header of a table with more than two columns"));
    }
    if texts.iter().all(|line| line.ends_with(b"\t") && cells(line).count() > 2) {
        return Err(advice(number, "ends with empty columns, which tsv would store as tabs"));
    }
    let is_quoted = |cell: &[u8]| matches!(cell, [b'"', .., b'"']);
    if texts.iter().all(|line| cells(line).take(1).all(is_quoted)) {
        return Err(advice(number, "has quotes around its key, which tsv would store"));
    }
    Ok(())
}

fn names_key_and_value(line: &[u8]) -> bool {
    let has = |name: &[u8]| cells(line).any(|cell| cell.trim_ascii().eq_ignore_ascii_case(name));
    has(b"key") && has(b"value")
}

fn advice(line: u64, problem: &str) -> String {
    format!(
        "line {line} {problem}; use --format csv to read the file as a table, or --format tsv to \
         store its lines as they are"
    )
}
