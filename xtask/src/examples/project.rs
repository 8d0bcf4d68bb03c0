//! One project outside the workspace, and the rules that it must follow.

use semver::{Version, VersionReq};
use toml::{Table, Value};

use crate::cargo::{self, Metadata};

/// A program has fewer lines than this, including comments and empty ones.
const LINE_LIMIT: usize = 40;

pub(super) struct Project {
    /// The name of its folder, which is the short name of its crate.
    pub(super) name: String,
    pub(super) manifest: Table,
    pub(super) source: String,
    /// What the program must print.
    pub(super) expected: String,
}

impl Project {
    /// The name of its package and program.
    pub(super) fn program(&self) -> String {
        format!("{}-example", self.name)
    }

    /// Whether the program names this environment variable.
    pub(super) fn reads(&self, variable: &str) -> bool {
        self.source.contains(&format!("\"{variable}\""))
    }

    pub(super) fn problems(&self, metadata: &Metadata) -> Vec<String> {
        let mut problems = Vec::new();
        let lines = self.source.lines().count();
        if lines >= LINE_LIMIT {
            problems.push(format!("main.rs has {lines} lines; shorten it to {}", LINE_LIMIT - 1));
        }
        if self.expected.trim().is_empty() {
            problems.push("expected.txt is empty; print the result of the task".to_owned());
        }
        let package = self.manifest.get("package").and_then(|package| package.get("name"));
        if package.and_then(Value::as_str) != Some(&self.program()) {
            problems.push(format!("name the package `{}`", self.program()));
        }
        let none = Table::new();
        let dependencies = self.manifest.get("dependencies").and_then(Value::as_table);
        let dependencies = dependencies.unwrap_or(&none);
        if !dependencies.keys().any(|name| cargo::short_name(name) == self.name) {
            problems.push(format!("it must depend on kvorum-{}", self.name));
        }
        problems.extend(dependencies.iter().filter_map(|(name, it)| problem(name, it, metadata)));
        problems.iter().map(|problem| format!("{}: {problem}", self.name)).collect()
    }
}

/// Finds a dependency that would not come from a registry or from the packages.
fn problem(name: &str, dependency: &Value, metadata: &Metadata) -> Option<String> {
    if ["path", "git", "workspace"].iter().any(|key| dependency.get(key).is_some()) {
        return Some(format!("depend on {name} by version alone"));
    }
    let version = &metadata.published().find(|package| package.name == name)?.version;
    let requirement = dependency.get("version").unwrap_or(dependency).as_str();
    let requirement = requirement.and_then(|text| VersionReq::parse(text).ok());
    let is_met = requirement.zip(Version::parse(version).ok()).is_some_and(|(r, v)| r.matches(&v));
    (!is_met).then(|| format!("the requirement for {name} must match its version, {version}"))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::cargo::Package;

    pub(in crate::examples) fn project(dependency: &str) -> Project {
        let manifest = format!("[package]\nname = 'ring-example'\n[dependencies]\n{dependency}");
        Project {
            name: "ring".to_owned(),
            manifest: manifest.parse().unwrap(),
            source: "\n".repeat(39),
            expected: "a\n".to_owned(),
        }
    }

    fn problems(project: &Project) -> Vec<String> {
        let ring =
            Package { name: "kvorum-ring".into(), version: "0.1.3".into(), ..Package::default() };
        project.problems(&Metadata { packages: vec![ring], target_directory: "".into() })
    }

    #[test]
    fn a_project_takes_its_crate_by_a_matching_version() {
        for good in ["kvorum-ring = '0.1'\nserde = '1'", "kvorum-ring = { version = '0.1.3' }"] {
            assert_eq!(problems(&project(good)), [""; 0]);
        }
        for (bad, advice) in [
            ("kvorum-ring = '0.2'", "must match its version, 0.1.3"),
            ("kvorum-ring = { version = '0.1', path = '..' }", "by version alone"),
            ("serde = '1'", "must depend on kvorum-ring"),
        ] {
            let found = problems(&project(bad));
            assert!(matches!(&found[..], [one] if one.ends_with(advice)), "{bad}: {found:?}");
        }
    }

    #[test]
    fn a_project_has_under_forty_lines_and_prints_something() {
        let (source, expected) = ("\n".repeat(40), "\n".to_owned());
        assert_eq!(
            problems(&Project { source, expected, ..project("kvorum-ring = '0.1'") }),
            [
                "ring: main.rs has 40 lines; shorten it to 39",
                "ring: expected.txt is empty; print the result of the task"
            ]
        );
    }
}
