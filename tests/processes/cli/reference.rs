//! Generates the reference of each program from its help, and checks that the manual has it.

use std::collections::BTreeSet;
use std::path::Path;

use crate::harness::{assert_success, binary, finish};

const PROGRAMS: [&str; 3] = ["kvctl", "kvnode", "kvbench"];

fn output(path: &[&str], flag: &str) -> String {
    let mut command = binary(path[0]);
    // The help shows the values of variables.
    command.args(&path[1..]).arg(flag).env_clear();
    let output = finish(command);
    assert_success(&output, path);
    String::from_utf8(output.stdout).unwrap()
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

fn is_option_list(paragraph: &str) -> bool {
    paragraph.lines().next().is_some_and(|heading| heading.to_lowercase().ends_with("options:"))
}

/// Splits a help text at its empty lines, except those between the entries of a list of options.
fn sections(help: &str) -> Vec<String> {
    let mut sections: Vec<String> = Vec::new();
    for paragraph in help.trim_end().split("\n\n") {
        match sections.last_mut() {
            Some(list) if is_option_list(list) && paragraph.starts_with(' ') => {
                list.extend(["\n", paragraph]);
            }
            _ => sections.push(paragraph.to_owned()),
        }
    }
    sections
}

/// Describes a command and its subcommands, without the options that a parent has `listed`.
fn describe(path: &[&str], mut listed: BTreeSet<String>) -> String {
    let mut paragraphs = Vec::new();
    let mut subcommands = Vec::new();
    for paragraph in sections(&output(path, "--help")) {
        let (heading, list) = paragraph.split_once('\n').unwrap_or_default();
        let mut entries = entries(list);
        if is_option_list(&paragraph) {
            entries.retain(|entry| listed.insert(entry.split_whitespace().collect()));
            if !entries.is_empty() {
                paragraphs.push(format!("{heading}\n{}", entries.join("\n")));
            }
            continue;
        }
        if heading == "Commands:" {
            subcommands = entries;
        }
        paragraphs.push(paragraph);
    }
    let level = "#".repeat(path.len().max(2));
    let mut text =
        format!("\n{level} {}\n\n```text\n{}\n```\n", path.join(" "), paragraphs.join("\n\n"));
    let names = subcommands.iter().filter_map(|entry| entry.split_whitespace().next());
    for name in names.filter(|name| *name != "help") {
        text += &describe(&[path, &[name]].concat(), listed.clone());
    }
    text
}

#[test]
fn the_reference_of_each_program_is_current() {
    for program in PROGRAMS {
        let page = format!(
            "# `{program}` reference\n\nGenerated from `{program} --help`. A command also takes \
             the options of its parents.\n{}",
            describe(&[program], BTreeSet::new())
        );
        let name = format!("docs/reference/{program}.md");
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(&name);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        let is_current = std::fs::read_to_string(path).is_ok_and(|stored| stored == page);
        assert!(is_current, "{name} is out of date; run this test with UPDATE_DOCS=1");
    }
}

#[test]
fn each_program_has_the_version_that_the_libraries_report() {
    for program in PROGRAMS {
        assert_eq!(
            output(&[program], "--version"),
            format!("{program} {}\n", kvorum_wire::RELEASE)
        );
    }
}
