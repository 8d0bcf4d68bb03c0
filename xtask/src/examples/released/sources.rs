//! Finds the programs that a commit shows its users: its examples, and the code in its user docs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};

use crate::archives::Files;

/// The programs of a commit.
#[derive(Default)]
pub(super) struct Sources {
    /// The main files of its Rust examples.
    pub(super) examples: Vec<PathBuf>,
    /// A new file for each program in a page, named after that page.
    pub(super) extracted: Files,
}

impl Sources {
    /// The extracted programs in one language.
    pub(super) fn with_extension(&self, extension: &str) -> impl Iterator<Item = &Path> {
        let paths = self.extracted.keys().map(PathBuf::as_path);
        paths.filter(move |path| path.extension().is_some_and(|own| own == extension))
    }
}

/// The programs among the `files` of a commit. `internal` has the short names of the crates that
/// promise nothing.
pub(super) fn find(files: &Files, internal: &BTreeSet<&str>) -> Sources {
    let mut sources = Sources::default();
    for (path, bytes) in files {
        let parts: Vec<&str> = path.iter().filter_map(|part| part.to_str()).collect();
        match parts[..] {
            ["crates", name, ..] | ["examples", "crates", name, ..] if internal.contains(name) => {}
            ["docs", "internals", ..] => {}
            ["README.md"] | ["docs", ..] | ["crates" | "clients", _, "README.md"] => {
                add_page(&mut sources, path, &String::from_utf8_lossy(bytes));
            }
            ["crates", _, "examples", file]
            | ["crates", _, "examples", _, file @ "main.rs"]
            | ["examples", "crates", _, "src", file @ "main.rs"]
                if file.ends_with(".rs") =>
            {
                sources.examples.push(path.clone());
            }
            _ => {}
        }
    }
    sources
}

/// Each Rust block of a page is a program. Its Python blocks continue each other, and so form one.
fn add_page(sources: &mut Sources, page: &Path, text: &str) {
    let name = page.with_extension("").to_string_lossy().replace(['/', '-'], "_");
    for (index, block) in blocks(text, "rust").into_iter().enumerate() {
        let path = PathBuf::from(format!("{name}_{}.rs", index + 1));
        sources.extracted.insert(path, with_main(block).into_bytes());
    }
    let python = blocks(text, "python").concat();
    // The other pages show third-party clients.
    if python.contains("import kvorum") || python.contains("from kvorum") {
        let path = PathBuf::from(format!("{name}.py"));
        sources.extracted.insert(path, python.into_bytes());
    }
}

/// The code of the fenced blocks in this language.
fn blocks(markdown: &str, language: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut open: Option<String> = None;
    for event in Parser::new(markdown) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info)))
                if info.split(',').next() == Some(language) =>
            {
                open = Some(String::new());
            }
            Event::Text(text) => {
                if let Some(code) = &mut open {
                    code.push_str(&text);
                }
            }
            Event::End(TagEnd::CodeBlock) => blocks.extend(open.take()),
            _ => {}
        }
    }
    blocks
}

/// Completes a fragment as rustdoc does. The closure lets it use `?`.
fn with_main(code: String) -> String {
    if code.contains("fn main(") {
        code
    } else {
        format!("fn main() {{ let _ = || {{\n{code}}}; }}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archives::files;

    const RUST: &str = "```rust,no_run\nlet a = 1;\n```\n\n```sh\nls\n```\n";

    #[test]
    fn the_examples_and_user_docs_of_public_crates_are_found() {
        let commit = files(&[
            ("README.md", RUST),
            ("CONTRIBUTING.md", RUST),
            ("crates/node/README.md", RUST),
            ("crates/node/examples/a.rs", ""),
            ("crates/ring/README.md", &RUST.repeat(2)),
            ("crates/ring/examples/a.rs", ""),
            ("crates/ring/examples/b/main.rs", ""),
            ("crates/ring/examples/b/part.rs", ""),
            ("crates/ring/src/lib.rs", ""),
            ("docs/applications/clients.md", RUST),
            ("docs/internals/ring.md", RUST),
            ("examples/crates/node/src/main.rs", ""),
            ("examples/crates/ring/Cargo.toml", ""),
            ("examples/crates/ring/src/main.rs", ""),
        ]);
        let sources = find(&commit, &BTreeSet::from(["node"]));
        let examples = [
            "crates/ring/examples/a.rs",
            "crates/ring/examples/b/main.rs",
            "examples/crates/ring/src/main.rs",
        ];
        assert_eq!(sources.examples, examples.map(PathBuf::from));
        let blocks = [
            "README_1.rs",
            "crates_ring_README_1.rs",
            "crates_ring_README_2.rs",
            "docs_applications_clients_1.rs",
        ];
        assert_eq!(Vec::from_iter(sources.with_extension("rs")), blocks.map(Path::new));
        let wrapped = &sources.extracted[Path::new("README_1.rs")];
        assert_eq!(wrapped, b"fn main() { let _ = || {\nlet a = 1;\n}; }\n");
    }

    #[test]
    fn the_python_blocks_of_a_page_about_our_package_form_one_program() {
        let commit = files(&[
            ("docs/python.md", "```python\nimport kvorum\n```\n\nThen:\n\n```python\nf()\n```\n"),
            ("docs/redis.md", "```python\nimport redis\n```\n"),
        ]);
        let sources = find(&commit, &BTreeSet::new());
        assert_eq!(sources.extracted, files(&[("docs_python.py", "import kvorum\nf()\n")]));
    }
}
