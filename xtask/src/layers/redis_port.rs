//! The layers inside `kvorum-redis-port`, and that no modules with the same parent form a cycle.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::imports;

/// The top-level modules, from top to bottom. Those of one layer do not import each other.
const LAYERS: &[&[&str]] = &[
    &["protocol"],
    &["connection"],
    &["dispatch"],
    &["jobs", "server"],
    &["transaction"],
    &["route"],
    &["by_group", "by_key", "across"],
    &["task"],
    &["keyless"],
    &["db"],
    &["shared"],
    &["discovery"],
    &["channels"],
    &["fault", "settings", "usage"],
];

/// The violations in the crate whose `lib.rs` is in `source`.
pub(super) fn violations(source: &Path) -> Result<Vec<String>> {
    let imports = imports::collect(source)?;
    let mut violations = BTreeSet::new();
    let mut edges = BTreeSet::new();
    for import in &imports.all {
        let module: Vec<&str> = import.module.iter().map(String::as_str).collect();
        // A name may come through the `use` items of any module around this one.
        let outer: Vec<_> = (0..module.len()).rev().map(|end| &module[..end]).collect();
        let origin = imports.origin(import, &outer);
        let ["crate", target @ ..] = &origin[..] else { continue };
        let shared = module.iter().zip(target).take_while(|(own, other)| own == other).count();
        let (Some(from), Some(to)) = (module.get(shared), target.get(shared)) else { continue };
        if shared > 0 {
            edges.insert((module[..=shared].join("::"), target[..=shared].join("::")));
        } else if depth(from).zip(depth(to)).is_none_or(|(from, to)| from >= to) {
            let file = import.file.display();
            violations.insert(format!("redis-port: {file} names `{to}`, which is not below it"));
        }
    }
    for (from, to) in cycles(edges) {
        violations.insert(format!("redis-port: `{from}` names `{to}`, which leads into a cycle"));
    }
    Ok(violations.into_iter().collect())
}

fn depth(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

/// The edges that remain once all dead ends are removed.
fn cycles(mut edges: BTreeSet<(String, String)>) -> BTreeSet<(String, String)> {
    loop {
        let before = edges.len();
        let importers: BTreeSet<_> = edges.iter().map(|(from, _)| from.clone()).collect();
        edges.retain(|(_, to)| importers.contains(to));
        if edges.len() == before {
            return edges;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_upward_sideways_and_in_a_cycle_are_found() {
        for (source, expected) in [
            ("mod by_key { use crate::db::Db; }", 0),
            ("mod db { use crate::by_key::run; }", 1),
            ("mod across { use crate::by_key::run; }", 1),
            ("mod db { mod a { use super::b::B; } mod b { use super::Db; } }", 0),
            ("mod db { use a::A; mod a { use super::b::B; } mod b { use super::A; } }", 2),
        ] {
            let folder = tempfile::tempdir().unwrap();
            std::fs::write(folder.path().join("lib.rs"), source).unwrap();
            assert_eq!(violations(folder.path()).unwrap().len(), expected, "{source}");
        }
    }
}
