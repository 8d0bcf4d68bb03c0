//! Generates the reference of each program from its help, and checks that the manual has it.

use std::path::Path;

use xtask::process::help::{self, Topic};

use crate::harness::{binaries, binary, finish};

const PROGRAMS: [&str; 3] = ["kvctl", "kvnode", "kvbench"];

fn describe(program: &str) -> String {
    let mut page = String::new();
    for Topic { mut path, text } in help::topics(&binaries().join(program)).unwrap() {
        path.insert(0, program.to_owned());
        let level = "#".repeat(path.len().max(2));
        page += &format!("\n{level} {}\n\n```text\n{text}\n```\n", path.join(" "));
    }
    page
}

#[test]
fn the_reference_of_each_program_is_current() {
    for program in PROGRAMS {
        let page = format!(
            "# `{program}` reference\n\nGenerated from `{program} --help`. A command also takes \
             the options of its parents.\n{}",
            describe(program)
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
        let mut command = binary(program);
        command.arg("--version");
        assert_eq!(
            String::from_utf8(finish(command).stdout).unwrap(),
            format!("{program} {}\n", kvorum_wire::RELEASE)
        );
    }
}
