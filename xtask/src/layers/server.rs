//! The layers inside `kvorum-server`: a top-level module imports only from those below it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::imports::{self, Import};

/// The top-level modules, from top to bottom. `lib.rs` is above all of them.
const LAYERS: &[&str] =
    &["wiring", "frontend", "api", "runtime", "peer", "storage", "codec", "report", "net", "host"];

/// Layers that serve every client protocol, and so name neither gRPC nor protobuf.
const PROTOCOL_NEUTRAL: [&str; 3] = ["api", "runtime", "report"];

/// The violations in the crate whose `lib.rs` is in `source`.
pub(super) fn violations(source: &Path) -> Result<Vec<String>> {
    let imports = imports::collect(source)?;
    let mut violations = BTreeSet::new();
    for module in imports.children(&[]).into_iter().filter(|module| depth(module).is_none()) {
        violations.insert(format!("server: `{module}` is not in xtask/src/layers/server.rs"));
    }
    for import in &imports.all {
        if let Some(reason) = objection(import, &imports.origin(import, &[&[]])) {
            let (file, written) = (import.file.display(), import.path.join("::"));
            violations.insert(format!("server: {file} names {written}, {reason}"));
        }
    }
    Ok(violations.into_iter().collect())
}

/// Why `import`, which leads to `path`, is not allowed.
fn objection(import: &Import, path: &[&str]) -> Option<String> {
    let layer = import.module.first()?.as_str();
    let own_depth = depth(layer)?;
    let is_protocol = match path {
        ["crate", rest @ ..] => {
            let is_above = rest.first().and_then(|name| depth(name)).is_none_or(|d| d < own_depth);
            return is_above.then(|| format!("which is above `{layer}`"));
        }
        // A glob or an alias of the crate would hide `v1`.
        ["kvorum_wire"] | ["kvorum_wire", "v1" | "internal" | "*", ..] => true,
        [name, ..] => matches!(name.split('_').next(), Some("tonic" | "prost")),
        [] => false,
    };
    (is_protocol && PROTOCOL_NEUTRAL.contains(&layer))
        .then(|| format!("but `{layer}` must be protocol-neutral"))
}

fn depth(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| *layer == module)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const LIB: &str = "mod wiring; mod runtime; mod net; pub use wiring::Ready; pub use net::Port;
        pub use kvorum_engine as engine; pub use kvorum_wire::v1 as messages; struct Root;";

    /// The violations of a crate with this `lib.rs` and this `runtime/inbox.rs`.
    fn check(lib: &str, inbox: &str) -> Vec<String> {
        let source = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("lib.rs", lib),
            ("wiring.rs", "use crate::{net::Port, runtime::inbox}; use tonic::Status;"),
            ("runtime.rs", "mod inbox; #[cfg(test)] mod tests;"),
            ("runtime/inbox.rs", inbox),
            ("runtime/tests.rs", "use crate::wiring::Ready;"),
            ("net/mod.rs", "use kvorum_wire::v1;"),
        ] {
            let path = source.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        violations(source.path()).unwrap()
    }

    fn assert_each_found(sources: &[&str], reason: &str) {
        for source in sources {
            let found = check(LIB, source);
            assert_eq!(found.len(), 1, "{source}: {found:?}");
            assert!(found[0].starts_with("server: runtime/inbox.rs names "), "{found:?}");
            assert!(found[0].ends_with(reason), "{found:?}");
        }
    }

    #[test]
    fn an_upward_import_is_found_however_it_is_written() {
        let sources = [
            "use crate::wiring::Ready;",
            "use crate::{net::{Port, self}, {wiring::{Ready as Done}}};",
            "use super::super::wiring::*;",
            "mod inner { use super::super::super::wiring; }",
            "use crate::Ready;",
            "use crate::Root;",
            "use crate::*;",
            "fn f(_: Vec<crate::wiring::Ready>) {}",
            "fn f() { assert!(g(x, crate::wiring::is_ready())); }",
            "#[cfg(not(test))] use crate::wiring;",
        ];
        assert_each_found(&sources, "which is above `runtime`");
    }

    #[test]
    fn a_protocol_in_a_neutral_layer_is_found() {
        let sources = [
            "use tonic::Status;",
            "use tonic_health::pb;",
            "use kvorum_wire::{limits, v1};",
            "use kvorum_wire::v1;",
            "use kvorum_wire as wire;",
            "use crate::messages::Get;",
            "fn f(_: ::kvorum_wire::v1::Get) {}",
            "#[derive(prost::Message)] struct M;",
        ];
        assert_each_found(&sources, "but `runtime` must be protocol-neutral");
    }

    #[test]
    fn downward_imports_and_test_code_are_allowed() {
        let source = "use crate::{Port, engine::Engine, net, runtime::inbox}; use super::Sibling;
            use kvorum_wire::limits;
            /// Built by [`crate::wiring`], without tonic::Status.
            pub(crate) struct Inbox;
            impl Inbox { #[cfg(test)] fn ready() -> crate::Ready {} }
            #[cfg(all(test, unix))] mod tests { use crate::wiring; use tonic::Status; }";
        assert_eq!(check(LIB, source), [""; 0]);
    }

    #[test]
    fn a_module_outside_the_table_is_found() {
        assert_eq!(
            check(&format!("{LIB} mod util {{}}"), ""),
            ["server: `util` is not in xtask/src/layers/server.rs"]
        );
    }
}
