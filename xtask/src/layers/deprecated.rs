//! Confines deprecated items to modules named `compat` and to re-exports. The compiler warns of
//! every use, and CI denies warnings, so this looks for the attributes that silence the warning.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Meta, Token};

use crate::columns;

/// The files that need a deprecated item of a third party.
const EXCEPTIONS: [&str; 2] =
    ["crates/loadgen/src/driver/timer/timerfd.rs", "crates/merkle/tests/formats.rs"];

pub(super) fn violations(root: &Path) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for path in columns::texts(root)? {
        let file = path.strip_prefix(root)?;
        if file.extension().is_none_or(|extension| extension != "rs")
            || file.iter().any(|name| name == "compat" || name == "compat.rs")
            || EXCEPTIONS.map(Path::new).contains(&file)
        {
            continue;
        }
        let file = file.display();
        if allows_deprecated(&path).with_context(|| format!("cannot parse {file}"))? {
            violations.push(format!("{file} allows deprecated items outside a module `compat`"));
        }
    }
    Ok(violations)
}

fn allows_deprecated(path: &Path) -> Result<bool> {
    let text = fs::read_to_string(path)?;
    let mut search = Search { is_found: false };
    // Parsing every file would take seconds.
    if text.contains("deprecated") {
        search.visit_file(&syn::parse_file(&text)?);
    }
    Ok(search.is_found)
}

struct Search {
    is_found: bool,
}

impl Visit<'_> for Search {
    fn visit_item(&mut self, item: &syn::Item) {
        match item {
            syn::Item::Mod(module) if module.ident == "compat" => {}
            syn::Item::Use(syn::ItemUse { vis: syn::Visibility::Public(_), .. }) => {}
            _ => visit::visit_item(self, item),
        }
    }

    fn visit_meta_list(&mut self, list: &syn::MetaList) {
        let silences = list.path.is_ident("allow") || list.path.is_ident("expect");
        let arguments = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated);
        for argument in arguments.unwrap_or_default() {
            self.is_found |= silences && argument.path().is_ident("deprecated");
            self.visit_meta(&argument);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_compat_modules_and_reexports_may_use_deprecated_items() {
        for (file, text, expected) in [
            ("lib.rs", "#![allow(unused, deprecated)]", 1),
            ("lib.rs", "#![cfg_attr(test, allow(deprecated))]", 1),
            ("lib.rs", "#[expect(deprecated)] use compat::Old;", 1),
            ("tests.rs", r#"fn f() { #[expect(deprecated, reason = "")] let a = old(); }"#, 1),
            ("lib.rs", "#[expect(deprecated)] pub use compat::Old;", 0),
            ("lib.rs", "#[expect(deprecated)] mod compat {}", 0),
            ("compat.rs", "#![allow(deprecated)]", 0),
            ("compat/tests.rs", "#![allow(deprecated)]", 0),
        ] {
            let root = tempfile::tempdir().unwrap();
            fs::create_dir_all(root.path().join("crates/compat")).unwrap();
            fs::write(root.path().join("crates").join(file), text).unwrap();
            assert_eq!(violations(root.path()).unwrap().len(), expected, "{file}: {text}");
        }
    }
}
