//! Compares the metrics and labels in the rules, their tests and the dashboard with those that
//! Prometheus has scraped from real nodes. A rule with a misspelt label would otherwise pass a test
//! with the same mistake.

use std::collections::BTreeSet;

use super::rules::{RULES, test_files};
use super::server::Prometheus;
use super::{dashboard, project_file};

/// The labels that Prometheus adds to the nodes' own.
const TARGET_LABELS: [&str; 5] = ["__name__", "cluster", "instance", "job", "namespace"];

/// The labels whose values are names that users choose.
const CHOSEN_LABELS: [&str; 2] = ["keyspace", "node"];

/// Every selector must have matched, and so must each value that it names. That includes excluded
/// values, because a misspelt one excludes nothing.
pub(super) fn assert_selectors_match_exported_series(prometheus: &Prometheus) {
    let queries = dashboard::queries().into_iter().map(|query| query.expression);
    let text = queries.chain([project_file(RULES)]).collect::<Vec<_>>().join("\n");
    let selectors = selectors(&text);
    assert!(selectors.contains(r#"kvorum_health_problems{kind="node_down"}"#), "{selectors:?}");
    for selector in selectors {
        prometheus.wait_for(&format!("last_over_time({selector}[1h])"));
        let (metric, matchers) = parse(selector);
        for Matcher { label, pattern } in matchers {
            for value in pattern.split('|') {
                prometheus
                    .wait_for(&format!(r#"last_over_time({metric}{{{label}="{value}"}}[1h])"#));
            }
        }
    }
}

/// Every input series of a rule test must have exactly the labels of an exported one.
pub(super) fn assert_rule_tests_use_exported_series(prometheus: &Prometheus) {
    let tests: String =
        test_files().iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let inputs = tests.lines().filter_map(|line| line.trim().strip_prefix("- series: "));
    let inputs: BTreeSet<_> = inputs.map(parse).collect();
    assert!(inputs.iter().any(|(_, matchers)| !matchers.is_empty()), "no labels were found");
    for (metric, matchers) in inputs {
        let mut conditions = Vec::new();
        for Matcher { label, pattern } in &matchers {
            if !CHOSEN_LABELS.contains(label) {
                conditions.push(format!(r#"{label}="{pattern}""#));
            }
        }
        let query = format!("last_over_time({metric}{{{}}}[1h])", conditions.join(","));
        let labels: BTreeSet<&str> = matchers.iter().map(|matcher| matcher.label).collect();
        for series in prometheus.wait_for(&query) {
            let exported = series["metric"].as_object().unwrap().keys().map(String::as_str);
            let exported: BTreeSet<&str> =
                exported.filter(|label| !TARGET_LABELS.contains(label)).collect();
            assert_eq!(labels, exported, "the labels of {metric} in a rule test");
        }
    }
}

/// A condition on a label, whatever its operator.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Matcher<'a> {
    label: &'a str,
    /// One value, or several with `|` between them.
    pattern: &'a str,
}

/// Splits a selector into its metric, and its matchers on the labels that nodes export.
fn parse(selector: &str) -> (&str, Vec<Matcher<'_>>) {
    let Some((metric, list)) = selector.split_once('{') else { return (selector, Vec::new()) };
    let mut matchers = Vec::new();
    for matcher in list.trim_end_matches('}').split(',') {
        let (start, pattern) = matcher.trim().split_once('"').unwrap();
        let label = start.trim_end_matches(['=', '!', '~']);
        if !TARGET_LABELS.contains(&label) {
            matchers.push(Matcher { label, pattern: pattern.trim_end_matches('"') });
        }
    }
    (metric, matchers)
}

/// Every exported metric that `text` names, with its label matchers.
fn selectors(text: &str) -> BTreeSet<&str> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | ':');
    let starts = ["kvorum_", "process_"].into_iter().flat_map(|prefix| text.match_indices(prefix));
    let starts = starts.filter(|(start, _)| !text[..*start].ends_with(is_in_name));
    let selector = |(start, _)| {
        let rest: &str = &text[start..];
        let name = rest.find(|letter| !is_in_name(letter)).unwrap_or(rest.len());
        let end = if rest[name..].starts_with('{') { rest.find('}').unwrap() + 1 } else { name };
        &rest[..end]
    };
    starts.map(selector).collect()
}
