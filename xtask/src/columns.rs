//! Checks that no line of Markdown, code or comments is longer than 100 characters, so that it
//! reads well in an editor, a terminal and a diff.
//!
//! In Markdown and comments, lines that cannot be wrapped are exempt: table rows, fenced code, and
//! a single word such as a URL on its own line. Headings can be shortened, and code that `rustfmt`
//! leaves alone can be wrapped manually, so neither is exempt.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// The maximum line length, in characters.
const MAX_COLUMNS: usize = 100;
/// The folders to check, in addition to the files in the root.
const FOLDERS: [&str; 9] =
    ["docs", "deploy", "crates", "bin", "clients", "benches", "examples", "tests", "xtask"];

pub(crate) fn check(root: &Path) -> Result<()> {
    let mut wrong = Vec::new();
    for path in &texts(root)? {
        let text =
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let name = path.strip_prefix(root).unwrap_or(path).display();
        let is_markdown = path.extension().is_some_and(|extension| extension == "md");
        let found = too_long(&text, is_markdown);
        wrong.extend(found.map(|(line, length)| format!("{name}:{line} has {length} characters")));
    }
    if !wrong.is_empty() {
        bail!("lines with more than {MAX_COLUMNS} characters:\n  {}", wrong.join("\n  "));
    }
    Ok(())
}

/// The project's Markdown, Rust and protobuf files.
fn texts(root: &Path) -> Result<Vec<PathBuf>> {
    let mut texts = Vec::new();
    for entry in entries(root)? {
        if is_text(&entry) {
            texts.push(entry);
        }
    }
    for folder in FOLDERS {
        let folder = root.join(folder);
        if folder.is_dir() {
            find_texts(&folder, &mut texts)?;
        }
    }
    Ok(texts)
}

fn find_texts(folder: &Path, texts: &mut Vec<PathBuf>) -> Result<()> {
    for entry in entries(folder)? {
        if is_text(&entry) {
            texts.push(entry);
        } else if entry.is_dir() && entry.file_name().is_some_and(|name| name != "target") {
            find_texts(&entry, texts)?;
        }
    }
    Ok(())
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let read = || -> std::io::Result<Vec<PathBuf>> {
        let mut entries = fs::read_dir(folder)?
            .map(|entry| Ok(entry?.path()))
            .collect::<std::io::Result<Vec<_>>>()?;
        entries.sort();
        Ok(entries)
    };
    read().with_context(|| format!("cannot list {}", folder.display()))
}

fn is_text(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("md" | "rs" | "proto")) && path.is_file()
}

/// The line number and length of each line that is too long.
fn too_long(text: &str, is_markdown: bool) -> impl Iterator<Item = (usize, usize)> {
    let mut fence: Option<&str> = None;
    (1..).zip(text.lines()).filter_map(move |(number, line)| {
        let length = line.chars().count();
        let Some(content) = content(line, is_markdown) else {
            fence = None;
            return (length > MAX_COLUMNS).then_some((number, length));
        };
        let marks = ["```", "~~~"].into_iter().find(|marks| content.starts_with(marks));
        let is_code = fence.is_some() || marks.is_some();
        fence = match fence {
            None => marks,
            Some(_) if fence == marks => None,
            open => open,
        };
        let is_word = !content.trim_end().contains(char::is_whitespace);
        let may_be_long = is_code || content.starts_with('|') || is_word;
        (length > MAX_COLUMNS && !may_be_long).then_some((number, length))
    })
}

/// The text of a Markdown or comment line, without its prefix. `None` for code.
fn content(line: &str, is_markdown: bool) -> Option<&str> {
    let line = line.trim_start();
    if is_markdown {
        return Some(line);
    }
    Some(line.strip_prefix("//")?.trim_start_matches(['/', '!']).trim_start())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Vec<(usize, usize)> {
        too_long(text, true).collect()
    }

    #[test]
    fn code_has_no_exemptions_and_comments_follow_markdown() {
        let long = "x ".repeat(60);
        let found = |text: &str| too_long(text, false).map(|(line, _)| line).collect::<Vec<_>>();
        assert_eq!(found(&format!("let a = {long};\n    // {long}\n")), [1, 2]);
        assert_eq!(found(&format!("/// | {long}|\n/// ```text\n/// {long}\n/// ```\n")), [0; 0]);
        assert_eq!(found(&format!("/// ```text\n/// a\nlet a = {long};\n")), [3]);
    }

    #[test]
    fn a_line_of_text_is_too_long_from_101_characters_on() {
        let line = |letters: usize| format!("é {}\n", "ä".repeat(letters - 2));
        assert_eq!(found(&line(100)), []);
        assert_eq!(found(&format!("short\n{}", line(101))), [(2, 101)]);
    }

    #[test]
    fn unwrappable_lines_are_exempt() {
        let long = "x ".repeat(60);
        let address = format!("https://example.org/{}", "x".repeat(100));
        assert_eq!(found(&format!("| {long}|\n```text\n{long}\n```\n{address}\n")), []);
        assert_eq!(
            found(&format!("see {address}\n")),
            [(1, 124)],
            "a link can have a line of its own"
        );
        assert_eq!(found(&format!("# {long}\n")).len(), 1, "a heading can be shorter");
    }

    #[test]
    fn a_fence_ends_at_its_matching_marker() {
        let long = "x ".repeat(60);
        assert_eq!(found(&format!("~~~text\n```\n{long}\n~~~\n{long}\n")), [(5, 120)]);
    }

    #[test]
    fn a_long_line_in_a_nested_folder_fails_the_check() {
        let root = std::env::temp_dir().join(format!("kvorum-columns-{}", std::process::id()));
        let folder = root.join("docs/internals");
        fs::create_dir_all(&folder).unwrap();
        fs::write(root.join("README.md"), "short\n").unwrap();
        let page = folder.join("page.md");
        fs::write(&page, "x ".repeat(60)).unwrap();
        let failed = check(&root).unwrap_err().to_string();
        fs::write(&page, "short").unwrap();
        let passed = check(&root);
        fs::remove_dir_all(&root).unwrap();
        assert!(failed.contains("page.md:1 has 120 characters"), "{failed}");
        assert!(!failed.contains("README.md"), "{failed}");
        passed.unwrap();
    }
}
