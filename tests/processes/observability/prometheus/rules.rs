//! The alert rules, without a cluster: their `promtool` tests, and their sections in the manual.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use super::{project_file, project_path, require_tool};
use crate::harness::finish;

pub(super) const RULES: &str = "deploy/prometheus/alerts.yml";
pub(super) const CONFIGURATION: &str = "deploy/prometheus/prometheus.yml";

/// The value of the first line of `yaml` that has this key.
fn value<'a>(yaml: &'a str, key: &str) -> Option<&'a str> {
    yaml.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix(": "))
}

pub(super) fn test_files() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(project_path("deploy/prometheus/tests")).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn promtool(arguments: &[&str], file: PathBuf) {
    let mut promtool = Command::new("promtool");
    promtool.args(arguments).arg(file);
    let output = finish(promtool);
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}

#[test]
fn every_alert_has_a_test_that_fires_it_and_a_section_with_its_severity() {
    let (rules, page) = (project_file(RULES), project_file("docs/alerts.md"));
    let tests: String =
        test_files().iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let fired: BTreeSet<&str> = tests
        .split("- eval_time: ")
        .filter(|check| check.contains("- exp_labels: "))
        .filter_map(|check| value(check, "alertname"))
        .collect();

    let mut alerts = BTreeSet::new();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        assert!(alerts.insert(name), "two alerts are named {name}");
        assert!(fired.contains(name), "no rule test fires {name}");
        assert!(value(rule, "summary").is_some(), "{name} has no summary");
        let runbook = format!("docs/alerts.md#{}", name.to_lowercase());
        assert_eq!(value(rule, "runbook_url"), Some(runbook.as_str()));
        let section = page.split_once(&format!("\n### {name}\n\n"));
        let (_, section) = section.unwrap_or_else(|| panic!("the manual lacks {name}"));
        let documented = section.split(':').next().unwrap().to_lowercase();
        assert_eq!(value(rule, "severity"), Some(documented.as_str()), "the severity of {name}");
    }
    let sections = page.lines().filter_map(|line| line.strip_prefix("### "));
    assert_eq!(sections.collect::<BTreeSet<_>>(), alerts);
}

#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn promtool_accepts_the_configuration_and_passes_the_rule_tests() {
        require_tool("promtool");
        promtool(&["check", "config"], project_path(CONFIGURATION));
        promtool(&["check", "rules", "--lint-fatal"], project_path(RULES));
        for file in test_files() {
            promtool(&["test", "rules"], file);
        }
    }
}
