//! The structure of `kvorum-node`: the layers of a shard, the spread of its types' methods, and the
//! place of protobuf types.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::imports::{self, Import};

/// The modules of `shard`, from top to bottom. Those of one layer do not import each other.
/// `shard.rs`, and so `Shard`, counts as part of `TOP`.
const LAYERS: &[&[&str]] = &[
    &[TOP],
    &["hints", "repair", "gc", "conversion", "histories"],
    &["coordinator", "leader"],
    &["replica", "broadcast"],
    &["operation"],
    &["store"],
    &["context"],
    &["io"],
];
const TOP: &str = "dispatch";

/// A type with methods in more files has too many jobs. Types of the same name count together.
const MAX_IMPL_FILES: usize = 6;

/// The violations in the crate whose `lib.rs` is in `source`.
pub(super) fn violations(source: &Path) -> Result<Vec<String>> {
    let imports = imports::collect(source)?;
    let mut violations = BTreeSet::new();
    for module in imports.children(&["shard"]).into_iter().filter(|module| depth(module).is_none())
    {
        violations.insert(format!("node: `shard::{module}` is not in xtask/src/layers/node.rs"));
    }
    for import in &imports.all {
        if let Some(reason) = objection(import, &imports.origin(import, &[&[], &["shard"]])) {
            let written = import.path.join("::");
            violations.insert(format!("node: {} names {written}, {reason}", import.file.display()));
        }
    }
    for (name, module) in &imports.types {
        let files = imports.impls.get(name).map_or(0, BTreeSet::len);
        if files > MAX_IMPL_FILES && module.first().is_some_and(|outer| outer == "shard") {
            violations.insert(format!(
                "node: `{name}` has methods in {files} files, more than {MAX_IMPL_FILES}"
            ));
        }
    }
    Ok(violations.into_iter().collect())
}

/// Why `import`, which leads to `path`, is not allowed.
fn objection(import: &Import, path: &[&str]) -> Option<String> {
    let module: Vec<&str> = import.module.iter().map(String::as_str).collect();
    let target = match *path {
        ["kvorum_wire", ..] if !module.starts_with(&["codec"]) => {
            return Some("but only `codec` may use protobuf types".to_owned());
        }
        ["crate", "shard", name, ..] if depth(name).is_some() => name,
        ["crate", "shard" | "*", ..] => TOP,
        _ => return None,
    };
    let ["shard", layer, ..] = module[..] else { return None };
    let is_allowed = target == layer || depth(target)? > depth(layer)?;
    (!is_allowed).then(|| format!("which is not below `{layer}`"))
}

fn depth(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A crate without violations, in which `Shard` has methods in five files.
    const FILES: [(&str, &str); 9] = [
        ("lib.rs", "mod codec; mod request; mod shard; pub use shard::{Page, Purge, Shard};"),
        ("codec.rs", "use kvorum_wire::v1;"),
        ("request.rs", "use crate::Shard;"),
        (
            "shard.rs",
            "mod dispatch; mod gc {} mod leader; mod io {} pub use {gc::Purge, io::Page};
             pub struct Shard; impl Shard {}",
        ),
        ("shard/dispatch.rs", "mod a; mod b; mod c; use super::{Shard, gc}; impl Shard {}"),
        ("shard/dispatch/a.rs", "impl Shard {} impl Shard {}"),
        ("shard/dispatch/b.rs", "impl crate::Shard {}"),
        ("shard/dispatch/c.rs", "impl Drop for Shard {}"),
        ("shard/leader.rs", "use crate::{Page, shard::leader::Round}; #[cfg(test)] use super::gc;"),
    ];

    /// The violations once `addition` is appended to the `changed` files.
    fn check(changed: &[&str], addition: &str) -> Vec<String> {
        let source = tempfile::tempdir().unwrap();
        fs::create_dir_all(source.path().join("shard/dispatch")).unwrap();
        for (file, text) in FILES {
            let addition = if changed.contains(&file) { addition } else { "" };
            fs::write(source.path().join(file), format!("{text} {addition}")).unwrap();
        }
        violations(source.path()).unwrap()
    }

    #[test]
    fn an_import_of_a_higher_layer_or_a_sibling_or_the_shard_is_found() {
        for path in ["shard::gc::Purge", "Purge", "shard::coordinator", "Shard", "shard", "*"] {
            assert_eq!(
                check(&["shard/leader.rs"], &format!("use crate::{path};")),
                [format!("node: shard/leader.rs names crate::{path}, which is not below `leader`")]
            );
        }
    }

    #[test]
    fn a_module_outside_the_table_is_found() {
        assert_eq!(
            check(&["shard.rs"], "mod common {}"),
            ["node: `shard::common` is not in xtask/src/layers/node.rs"]
        );
    }

    #[test]
    fn methods_in_a_seventh_file_are_found() {
        assert_eq!(check(&["request.rs"], "impl Shard {}"), [""; 0]);
        assert_eq!(
            check(&["request.rs", "lib.rs"], "impl Shard {}"),
            ["node: `Shard` has methods in 7 files, more than 6"]
        );
    }

    #[test]
    fn protobuf_outside_the_codec_is_found() {
        assert_eq!(
            check(&["request.rs"], "use kvorum_wire::v1;"),
            ["node: request.rs names kvorum_wire::v1, but only `codec` may use protobuf types"]
        );
    }
}
