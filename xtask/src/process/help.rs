//! Collects the help of a program and all its commands, for the reference and the manual pages.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::text;

/// The help of one command.
#[derive(Debug)]
pub struct Topic {
    /// The subcommands that lead to it; none for the program itself.
    pub path: Vec<String>,
    /// Its help, without the options that its parents list. The first line is its summary.
    pub text: String,
}

/// Returns the program's own help first, and each command before its subcommands.
pub fn topics(program: &Path) -> Result<Vec<Topic>> {
    let mut topics = Vec::new();
    collect(program, Vec::new(), BTreeSet::new(), &mut topics)?;
    Ok(topics)
}

fn collect(
    program: &Path,
    path: Vec<String>,
    mut listed: BTreeSet<String>,
    topics: &mut Vec<Topic>,
) -> Result<()> {
    // The help shows the values of variables.
    let help = text(Command::new(program).env_clear().args(&path).arg("--help"))?;
    let mut paragraphs = Vec::new();
    let mut subcommands = Vec::new();
    for paragraph in sections(&help) {
        let (heading, list) = paragraph.split_once('\n').unwrap_or_default();
        let mut entries = entries(list);
        if is_list_of("options", &paragraph) {
            entries.retain(|entry| listed.insert(entry.split_whitespace().collect()));
            if !entries.is_empty() {
                paragraphs.push(format!("{heading}\n{}", entries.join("\n")));
            }
            continue;
        }
        if is_list_of("commands", &paragraph) {
            subcommands.extend(entries);
        }
        paragraphs.push(paragraph);
    }
    topics.push(Topic { path: path.clone(), text: paragraphs.join("\n\n") });
    let names = subcommands.iter().filter_map(|entry| entry.split_whitespace().next());
    for name in names.filter(|name| *name != "help") {
        let path = [&path[..], &[name.to_owned()]].concat();
        collect(program, path, listed.clone(), topics)?;
    }
    Ok(())
}

/// Splits a help text at its empty lines, except those between the entries of a list of options.
fn sections(help: &str) -> Vec<String> {
    let mut sections: Vec<String> = Vec::new();
    for paragraph in help.split("\n\n") {
        match sections.last_mut() {
            Some(list) if is_list_of("options", list) && paragraph.starts_with(' ') => {
                list.extend(["\n", paragraph]);
            }
            _ => sections.push(paragraph.to_owned()),
        }
    }
    sections
}

/// Splits a list of options or commands into entries, each with its continuation lines.
fn entries(list: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for line in list.lines().filter(|line| !line.trim().is_empty()) {
        match entries.last_mut() {
            Some(entry) if line.starts_with("       ") => entry.extend(["\n", line]),
            _ => entries.push(line.to_owned()),
        }
    }
    entries
}

/// Whether the paragraph's heading ends with `noun`, as `Security options:` does.
fn is_list_of(noun: &str, paragraph: &str) -> bool {
    let heading = paragraph.lines().next().unwrap_or_default().to_lowercase();
    heading.strip_suffix(':').is_some_and(|heading| heading.ends_with(noun))
}
