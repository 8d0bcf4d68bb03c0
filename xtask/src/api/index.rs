//! Finds the paths under which items are public, following re-exports within and between the
//! crates of the workspace. The private module or crate that defines an item does not matter.

use std::collections::HashMap;

use rustdoc_types::{Crate, Id, Item, ItemEnum, ItemKind};

use super::Library;
use super::listing::Listing;

/// An item as one crate refers to it. Rustdoc's ids are valid only within one crate's JSON.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) library: usize,
    pub(super) id: Id,
}

impl Key {
    /// Another id from the same crate's JSON.
    pub(super) fn with(self, id: Id) -> Self {
        Self { id, ..self }
    }
}

/// The target of a public path.
pub(super) enum Export {
    Item(Key),
    /// An item of a crate outside the workspace, by name.
    Foreign(String),
}

pub(super) struct Index<'a> {
    libraries: &'a [Library],
    /// Items by the path of their definition, which is how other crates refer to them.
    definitions: HashMap<(&'a [String], ItemKind), Key>,
    exports: Vec<(String, Export)>,
    /// The one public path by which signatures name each item.
    names: HashMap<Key, String>,
}

impl<'a> Index<'a> {
    pub(super) fn new(libraries: &'a [Library], released: &Listing) -> Self {
        let mut definitions = HashMap::new();
        for (library, Library { docs, .. }) in libraries.iter().enumerate() {
            let local = docs.paths.iter().filter(|(_, summary)| summary.crate_id == 0);
            definitions.extend(
                local.map(|(&id, summary)| ((&*summary.path, summary.kind), Key { library, id })),
            );
        }
        let mut index = Self { libraries, definitions, exports: Vec::new(), names: HashMap::new() };
        for (library, Library { name, docs, .. }) in libraries.iter().enumerate() {
            index.export(name.clone(), Key { library, id: docs.root }, &mut Vec::new());
        }
        // Released paths come first, so that a new path for a type changes no signature.
        index.exports.sort_by_cached_key(|(path, _)| {
            (!released.contains(path), path.matches("::").count(), path.clone())
        });
        for (path, export) in &index.exports {
            if let Export::Item(key) = export {
                index.names.entry(*key).or_insert_with(|| path.clone());
            }
        }
        index
    }

    pub(super) fn exports(&self) -> impl Iterator<Item = (&str, &Export)> {
        self.exports.iter().map(|(path, export)| (path.as_str(), export))
    }

    /// The definition of an item, if it is in the workspace and rustdoc shows it.
    pub(super) fn resolve(&self, key: Key) -> Option<(Key, &'a Item)> {
        let key = match self.docs(key).paths.get(&key.id) {
            Some(summary) if summary.crate_id != 0 => {
                *self.definitions.get(&(&*summary.path, summary.kind))?
            }
            _ => key,
        };
        Some((key, self.item(key)?))
    }

    /// A field, variant, impl or associated item, from the JSON of the crate that mentions it.
    pub(super) fn item(&self, key: Key) -> Option<&'a Item> {
        self.docs(key).index.get(&key.id)
    }

    /// The name of a type or trait in signatures. `written` is its path in the source.
    pub(super) fn name(&self, key: Key, written: &str) -> String {
        if let Some(path) = self.resolve(key).and_then(|(key, _)| self.names.get(&key)) {
            return path.strip_prefix("kvorum_").unwrap_or(path).to_owned();
        }
        let summary = self.docs(key).paths.get(&key.id).filter(|summary| summary.crate_id != 0);
        let path: Vec<&str> = summary.iter().flat_map(|s| &s.path).map(String::as_str).collect();
        match path[..] {
            [] => written.rsplit("::").next().unwrap_or(written).to_owned(),
            // The standard library's inner modules vary with the toolchain.
            ["std" | "core" | "alloc", module, .., name] => match (module, name) {
                ("result" | "error", _) => name.to_owned(),
                (_, "Error" | "Result" | "Write") => format!("{module}::{name}"),
                _ => name.to_owned(),
            },
            _ => path.join("::"),
        }
    }

    fn docs(&self, key: Key) -> &'a Crate {
        &self.libraries[key.library].docs
    }

    fn export(&mut self, path: String, key: Key, ancestors: &mut Vec<Key>) {
        let is_module = matches!(self.item(key), Some(Item { inner: ItemEnum::Module(_), .. }));
        if is_module && !ancestors.contains(&key) {
            ancestors.push(key);
            self.export_members(&path, key, ancestors, &mut Vec::new());
            ancestors.pop();
        }
        self.exports.push((path, Export::Item(key)));
    }

    /// Exports the items of a module, or the variants of an enum, below `path`. Re-exports may
    /// form cycles: `ancestors` are the modules in `path`, and `seen` those exported below it.
    fn export_members(
        &mut self,
        path: &str,
        parent: Key,
        ancestors: &mut Vec<Key>,
        seen: &mut Vec<Key>,
    ) {
        let members = match self.item(parent).map(|item| &item.inner) {
            _ if seen.contains(&parent) => return,
            Some(ItemEnum::Module(module)) => &module.items,
            Some(ItemEnum::Enum(enumeration)) => &enumeration.variants,
            _ => return,
        };
        seen.push(parent);
        for key in members.iter().map(|&id| parent.with(id)) {
            let Some(member) = self.item(key) else { continue };
            match (&member.inner, &member.name) {
                (ItemEnum::Use(import), _) => {
                    let target = import.id.map(|id| key.with(id));
                    let name = if import.is_glob { "*" } else { &import.name };
                    let alias = format!("{path}::{name}");
                    match target.and_then(|target| self.resolve(target)) {
                        Some((key, _)) if import.is_glob => {
                            self.export_members(path, key, ancestors, seen);
                        }
                        Some((key, _)) => self.export(alias, key, ancestors),
                        None => {
                            let source = &import.source;
                            let name = target.map_or(source.clone(), |key| self.name(key, source));
                            self.exports.push((alias, Export::Foreign(name)));
                        }
                    }
                }
                (ItemEnum::Module(module), _) if module.is_stripped => {}
                (_, Some(name)) => self.export(format!("{path}::{name}"), key, ancestors),
                (_, None) => {}
            }
        }
    }
}
