//! Checks each published crate alone, as a user who depends on nothing else compiles it.
//!
//! A build of the workspace unites the features of all dependencies, which hides a feature that one
//! crate forgot to ask for. Cargo keeps every variant that it has checked, so a later crate reuses
//! what an earlier one needed in the same form.

mod programs;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::cargo::{self, Package};

/// The crates whose build scripts compile C, which even `cargo check` runs.
const C_LIBRARIES: [&str; 3] = ["aws-lc-sys", "mlua-sys", "zstd-sys"];
/// The most variants in which one C library is built. Lua has two, because the crate `cc` has fewer
/// features in `kvorum-script` than next to `aws-lc-sys`.
const MAX_C_BUILDS: usize = 2;

/// Checks the named crates, or all if there are none.
pub(crate) fn check(root: &Path, crates: &[String]) -> Result<()> {
    let metadata = cargo::metadata(root)?;
    let is = |package: &Package, name| cargo::short_name(&package.name) == cargo::short_name(name);
    for name in crates {
        ensure!(metadata.published().any(|it| is(it, name)), "there is no published crate {name}");
    }
    let is_named = |it: &&Package| crates.is_empty() || crates.iter().any(|name| is(it, name));
    programs::check(root)?;
    let mut findings = Findings::default();
    // Dependencies first, so that the first failure names the crate at fault.
    for package in cargo::in_dependency_order(metadata.published().filter(is_named))? {
        for selection in selections(package) {
            let (start, run) = (Instant::now(), format!("{} {selection}", package.name));
            let mut command = cargo::command(root);
            command.args(["check", "--quiet", "--locked", "--message-format=json", selection]);
            // Few variants are ever checked twice, so incremental state would only cost time.
            command.args(["--package", &package.name]).env("CARGO_INCREMENTAL", "0");
            let output = command.output()?;
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            findings.add(&run, output.status.success(), &String::from_utf8(output.stdout)?);
            println!("{run}: {:.0} s", start.elapsed().as_secs_f64());
        }
    }
    crate::report("crates that do not compile cleanly alone", &findings.into_problems())
}

fn selections(package: &Package) -> &'static [&'static str] {
    if package.features.is_empty() {
        &["--no-default-features"]
    } else {
        &["--no-default-features", "--all-features"]
    }
}

#[derive(Default)]
struct Findings {
    problems: Vec<String>,
    /// The warnings and errors so far; each dependent crate repeats them.
    diagnostics: BTreeSet<String>,
    /// The output directories of each C library.
    c_builds: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Findings {
    /// Adds the outcome of one `cargo check`, whose `messages` are JSON lines.
    fn add(&mut self, run: &str, has_passed: bool, messages: &str) {
        if !has_passed {
            self.problems.push(format!("{run} failed"));
        }
        for message in messages.lines().filter_map(|line| line.parse::<Value>().ok()) {
            if let Some(text) = message["message"]["rendered"].as_str()
                && self.diagnostics.insert(text.to_owned())
            {
                self.problems.push(format!("{run}: {text}"));
            }
            let id = message["package_id"].as_str().unwrap_or_default();
            let library = C_LIBRARIES.into_iter().find(|name| id.contains(&format!("#{name}@")));
            if let Some((library, directory)) = library.zip(message["out_dir"].as_str()) {
                self.c_builds.entry(library).or_default().insert(directory.to_owned());
            }
        }
    }

    fn into_problems(mut self) -> Vec<String> {
        for (library, builds) in self.c_builds.iter().filter(|(_, it)| it.len() > MAX_C_BUILDS) {
            self.problems.push(format!(
                "{library} is built in {} variants, which slows CI; compare `cargo tree --edges \
                 features --package CRATE` of the crates that use it, and align their features",
                builds.len()
            ));
        }
        self.problems
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_crate_without_features_is_checked_once() {
        let mut package = Package::default();
        assert_eq!(selections(&package).len(), 1);
        package.features.insert("serde".into(), Vec::new());
        assert_eq!(selections(&package), ["--no-default-features", "--all-features"]);
    }

    #[test]
    fn a_warning_is_a_problem_of_the_first_crate_that_shows_it() {
        let warning = json!({ "message": { "rendered": "unused" } }).to_string();
        let mut findings = Findings::default();
        findings.add("a", true, &warning);
        findings.add("b", true, &warning);
        findings.add("c", false, "");
        assert_eq!(findings.into_problems(), ["a: unused", "c failed"]);
    }

    #[test]
    fn a_c_library_may_be_reused_but_not_built_for_each_crate() {
        let problems = |directories: &[&str]| {
            let mut findings = Findings::default();
            for directory in directories {
                let message = json!({ "package_id": "x#zstd-sys@2.0.0", "out_dir": directory });
                findings.add("a", true, &message.to_string());
            }
            findings.into_problems()
        };
        assert_eq!(problems(&["1", "2", "1", "2"]), [""; 0]);
        assert!(problems(&["1", "2", "3"])[0].starts_with("zstd-sys is built in 3 variants"));
    }
}
