use super::*;
use crate::archives::files;
use crate::cargo::tests::package;

/// A crate's name, version, source, and requirements.
type Crate<'a> = (&'a str, &'a str, &'a str, &'a [(&'a str, &'a str)]);

fn workspace(crates: &[Crate<'_>]) -> Workspace {
    let mut workspace = Workspace::default();
    for &(name, version, source, requirements) in crates {
        let manifest = format!("{version} {requirements:?}");
        let changelog = format!("# Changelog\n\n## {version}\n\nNews.\n");
        let texts = [("Cargo.toml", &*manifest), ("CHANGELOG.md", &changelog), ("lib.rs", source)];
        workspace.packages.insert(name.into(), files(&texts));
        workspace.metadata.packages.push(package(name, version, requirements));
    }
    workspace
}

const APP: Crate<'_> = ("app", "0.1.0", "", &[("my-core", "^0.1.0")]);
const CORE: Crate<'_> = ("my-core", "0.1.0", "", &[]);

fn after(crates: &[Crate<'_>]) -> Plan {
    plan(&workspace(&[APP, CORE]), &workspace(crates)).unwrap()
}

fn steps(plan: &Plan) -> Vec<String> {
    plan.steps.iter().map(|it| format!("{} {}: {}", it.name, it.versions, it.reason)).collect()
}

#[test]
fn only_changed_and_new_crates_are_published() {
    let mut same = workspace(&[APP, CORE]);
    same.packages.get_mut("app").unwrap().extend(files(&[("Cargo.toml.orig", "# a comment")]));
    assert!(plan(&workspace(&[APP, CORE]), &same).unwrap().steps.is_empty());

    let app = ("app", "0.1.1", "new", &[("my-core", "^0.1.0"), ("young", "^0.1.0")][..]);
    let plan = after(&[app, CORE, ("young", "0.1.0", "", &[])]);
    assert_eq!(steps(&plan), ["young 0.1.0: new", "app 0.1.0 -> 0.1.1: 3 files changed"]);
    assert_eq!(plan.problems, [""; 0]);
}

#[test]
fn a_change_needs_a_higher_version() {
    for version in ["0.1.0", "0.0.9", "0.1.0+build"] {
        assert_eq!(
            after(&[("app", version, "new", APP.3), CORE]).problems,
            ["app: it has changed since version 0.1.0; raise its version to 0.1.1"]
        );
    }
}

#[test]
fn a_dependent_must_require_the_new_version_and_is_published_too() {
    let core = ("my-core", "0.1.1", "new", &[][..]);
    let plan = after(&[APP, core]);
    assert_eq!(steps(&plan)[1], "app 0.1.0 -> 0.1.0: its manifest must require the new my-core");
    assert_eq!(
        plan.problems,
        [
            "app: it has changed since version 0.1.0; raise its version to 0.1.1",
            "app: require version 0.1.1 of my-core, in the workspace's manifest"
        ]
    );
    assert_eq!(after(&[("app", "0.1.1", "", &[("my-core", "^0.1.1")]), core]).problems, [""; 0]);
}

#[test]
fn a_dependent_must_also_require_a_version_that_was_released_alone_earlier() {
    let core = ("my-core", "0.1.1", "new", &[][..]);
    let current = workspace(&[("app", "0.1.1", "new", APP.3), core]);
    assert_eq!(
        plan(&workspace(&[APP, core]), &current).unwrap().problems,
        ["app: require version 0.1.1 of my-core, in the workspace's manifest"]
    );
}

/// The problems of a release of one crate from version `old` to `new`, with this changelog.
fn problems_with(changelog: &str, old: &str, new: &str) -> Vec<String> {
    let released = workspace(&[("my-core", old, "", &[])]);
    let mut current = workspace(&[("my-core", new, "", &[])]);
    current.packages.insert("my-core".into(), files(&[("CHANGELOG.md", changelog)]));
    plan(&released, &current).unwrap().problems
}

#[test]
fn a_section_breaking_needs_a_breaking_version() {
    for (old, new, needed) in [
        ("0.1.0", "0.1.9", Some("0.2.0")),
        ("1.2.3", "1.3.0", Some("2.0.0")),
        ("0.1.0", "0.2.0", None),
        ("0.0.1", "0.0.2", None),
        ("1.2.3", "2.0.0-rc.1", None),
    ] {
        let changelog = format!("#\n## {new}\n\n### Breaking\n\n- A.\n\n## {old}\n\n- B.\n");
        let expected = needed.map(|version| {
            format!(
                "my-core: its changelog has a section `Breaking`, so it needs version {version}"
            )
        });
        assert_eq!(problems_with(&changelog, old, new), Vec::from_iter(expected), "{old} -> {new}");
    }
}

#[test]
fn only_a_break_since_the_last_release_counts() {
    let unreleased = "#\n## Unreleased\n\n### Breaking\n\n- A.\n\n## 0.2.0\n\n- B.\n";
    assert!(problems_with(unreleased, "0.2.0", "0.2.0")[0].ends_with("needs version 0.3.0"));

    let released = "#\n## 0.2.1\n\n- A.\n\n## 0.2.0\n\n### Breaking\n\n- B.\n";
    assert_eq!(problems_with(released, "0.2.0", "0.2.1"), [""; 0]);
}

#[test]
fn a_published_version_needs_text_in_the_changelog() {
    for (changelog, is_enough) in [
        ("#\n## 0.1.1 (2026-01-01)\n\n### Added\n\n- A.\n", true),
        ("#\n## Unreleased\n\n- A.\n\n## 0.1.0\n\nThe first release.\n", false),
        ("#\n## 0.1.1\n\n## 0.1.0\n\nThe first release.\n", false),
        ("#\n## 0.1.10\n\n- A.\n", false),
    ] {
        let mut current = workspace(&[("new", "0.1.1", "", &[])]);
        current.packages.insert("new".into(), files(&[("CHANGELOG.md", changelog)]));
        let plan = plan(&Workspace::default(), &current).unwrap();
        assert_eq!(plan.problems.is_empty(), is_enough, "{changelog}");
    }
}
