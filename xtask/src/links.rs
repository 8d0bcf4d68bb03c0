//! Finds the relative links in Markdown files that lead nowhere, in a package or in the repository.

use std::path::{Component, Path, PathBuf};

use anyhow::Result;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::archives::Files;

pub(crate) fn check(root: &Path) -> Result<()> {
    let mut files = Files::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            let is_built = path.ends_with("target") && folder.join("Cargo.toml").exists();
            if path.is_file() {
                let content = if is_markdown(&path) { std::fs::read(&path)? } else { Vec::new() };
                files.insert(path.strip_prefix(root)?.to_owned(), content);
            } else if !(is_built || path.ends_with(".git") || path.is_symlink()) && path.is_dir() {
                folders.push(path);
            }
        }
    }
    crate::report("broken links", &problems(&files))
}

pub(crate) fn problems(files: &Files) -> Vec<String> {
    let mut problems = Vec::new();
    for (page, text) in files.iter().filter(|(path, _)| is_markdown(path)) {
        for link in links(&String::from_utf8_lossy(text)) {
            if let Some(problem) = problem(files, page, &link) {
                problems.push(format!("{}: the link to {link} {problem}", page.display()));
            }
        }
    }
    problems
}

fn problem(files: &Files, page: &Path, link: &str) -> Option<&'static str> {
    if link.contains("://") || link.starts_with("mailto:") {
        return None;
    }
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let Some(target) = resolve(page, path) else {
        return Some("leaves the package; link to docs.rs, or name the page in plain text");
    };
    if !files.keys().any(|file| file.starts_with(&target)) {
        return Some("names a file that is missing");
    }
    let text = files.get(&target).filter(|_| is_markdown(&target) && !anchor.is_empty())?;
    let is_found = anchors(&String::from_utf8_lossy(text)).iter().any(|it| it == anchor);
    (!is_found).then_some("names a heading that does not exist")
}

/// The path in the package that `link` on `page` names, unless it leaves the package.
fn resolve(page: &Path, link: &str) -> Option<PathBuf> {
    if link.is_empty() {
        return Some(page.to_owned());
    }
    let mut path = page.parent()?.to_owned();
    for component in Path::new(link).components() {
        match component {
            Component::Normal(name) => path.push(name),
            Component::CurDir => {}
            Component::ParentDir => path = path.parent()?.to_owned(),
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(path)
}

fn links(markdown: &str) -> Vec<String> {
    let links = Parser::new_ext(markdown, Options::ENABLE_TABLES).filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => Some(dest_url),
        _ => None,
    });
    links.map(String::from).collect()
}

/// The anchors of the headings: lower case, with hyphens for spaces, and without punctuation.
fn anchors(markdown: &str) -> Vec<String> {
    let (mut anchors, mut text) = (Vec::new(), String::new());
    for event in Parser::new(markdown) {
        match event {
            Event::Start(Tag::Heading { .. }) => text.clear(),
            Event::Text(part) | Event::Code(part) => text += &part,
            Event::End(TagEnd::Heading(_)) => {
                text.retain(|it| it.is_alphanumeric() || " -_".contains(it));
                anchors.push(text.to_lowercase().replace(' ', "-"));
            }
            _ => {}
        }
    }
    anchors
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archives::files;

    fn on_page(text: &str) -> Vec<String> {
        let readme = "Text.\n\n## Compared with `x.y`\n";
        problems(&files(&[("README.md", readme), ("src/lib.rs", "[a](b)"), ("docs/a.md", text)]))
    }

    #[test]
    fn links_inside_the_package_and_to_the_web_are_fine() {
        let text = "# Top\n[a](../README.md#compared-with-xy) [b](./../src/) [c](#top) \
                    [d](https://docs.rs/x) [e](../src/lib.rs#L1) `[code](nowhere)`";
        assert_eq!(on_page(text), [""; 0]);
    }

    #[test]
    fn each_kind_of_broken_link_is_found() {
        for (text, words) in [
            ("[a\nb](../../docs/a.md)", "leaves the package"),
            ("[a](/README.md)", "leaves the package"),
            ("![a](picture.png)", "missing"),
            ("[a]\n\n[a]: README.md", "missing"),
            ("[a](../sr)", "missing"),
            ("[a](../README.md#text)", "heading"),
        ] {
            let found = on_page(text);
            assert!(matches!(&found[..], [one] if one.contains(words)), "{text}: {found:?}");
        }
    }
}
