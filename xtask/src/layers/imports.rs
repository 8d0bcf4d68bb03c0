//! Collects the paths that a crate's modules name outside test code: in `use` items, in types and
//! expressions, and in the arguments of macros. Also notes where types and their methods are.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use proc_macro2::{TokenStream, TokenTree};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, ImplItem, Item, Meta, Token, UseTree};

/// One path in the source.
pub(super) struct Import {
    /// The file, relative to the crate's `src`.
    pub(super) file: PathBuf,
    /// The module that names the path; empty for the crate's root.
    pub(super) module: Vec<String>,
    /// Starts with `crate` in place of `self` and `super`. A glob ends with `*`.
    pub(super) path: Vec<String>,
    /// The name that a `use` item introduces.
    pub(super) alias: Option<String>,
}

#[derive(Default)]
pub(super) struct Imports {
    modules: Vec<Vec<String>>,
    pub(super) all: Vec<Import>,
    /// The name of each struct and enum, and the module that defines it.
    pub(super) types: Vec<(String, Vec<String>)>,
    /// The files with `impl` blocks, by the name of the type.
    pub(super) impls: BTreeMap<String, BTreeSet<PathBuf>>,
}

impl Imports {
    /// The names of the modules directly inside `parent`.
    pub(super) fn children(&self, parent: &[&str]) -> Vec<&str> {
        let modules = self.modules.iter().filter_map(|module| module.split_last());
        modules.filter(|(_, outer)| *outer == parent).map(|(name, _)| name.as_str()).collect()
    }

    /// Where `import` leads, through the `use` items of each of the modules `facades` in turn.
    pub(super) fn origin<'a>(&'a self, import: &'a Import, facades: &[&[&str]]) -> Vec<&'a str> {
        let mut path: Vec<&str> = import.path.iter().map(String::as_str).collect();
        for &facade in facades {
            let end = 1 + facade.len();
            if path.len() <= end || path[0] != "crate" || path[1..end] != *facade {
                continue;
            }
            let name = Some(path[end]);
            let defines =
                |other: &&Import| other.module == facade && other.alias.as_deref() == name;
            if let Some(reexport) = self.all.iter().find(defines) {
                let is_relative = self.children(facade).contains(&reexport.path[0].as_str());
                let start = if is_relative { end } else { 0 };
                path.splice(start..=end, reexport.path.iter().map(String::as_str));
            }
        }
        path
    }
}

/// Follows the `mod` items from `lib.rs` in `source`.
pub(super) fn collect(source: &Path) -> Result<Imports> {
    let mut collector = Collector { pending: vec![Vec::new()], ..Collector::default() };
    while let Some(module) = collector.pending.pop() {
        let folder: PathBuf = module.iter().collect();
        let file = if module.is_empty() {
            PathBuf::from("lib.rs")
        } else if source.join(&folder).join("mod.rs").is_file() {
            folder.join("mod.rs")
        } else {
            folder.with_extension("rs")
        };
        let path = source.join(&file);
        let parse = || anyhow::Ok(syn::parse_file(&fs::read_to_string(&path)?)?);
        let syntax = parse().with_context(|| format!("cannot parse {}", path.display()))?;
        if !is_test_only(&syntax.attrs) {
            (collector.file, collector.module) = (file, module);
            collector.visit_file(&syntax);
        }
    }
    Ok(collector.imports)
}

#[derive(Default)]
struct Collector {
    imports: Imports,
    file: PathBuf,
    module: Vec<String>,
    /// Modules whose files have not been read yet.
    pending: Vec<Vec<String>>,
}

impl Collector {
    fn add(&mut self, written: Vec<String>, alias: Option<String>) {
        let mut path = Vec::new();
        if matches!(written.first().map(String::as_str), Some("self" | "super")) {
            path.push("crate".to_owned());
            path.extend(self.module.iter().cloned());
        }
        for segment in written {
            match segment.as_str() {
                "self" => {}
                "super" => drop(path.pop()),
                _ => path.push(segment),
            }
        }
        let (file, module) = (self.file.clone(), self.module.clone());
        self.imports.all.push(Import { file, module, path, alias });
    }

    fn add_tree(&mut self, prefix: &[String], tree: &UseTree) {
        let with = |last: &dyn ToString| [prefix, &[last.to_string()]].concat();
        match tree {
            UseTree::Path(path) => self.add_tree(&with(&path.ident), &path.tree),
            UseTree::Name(name) if name.ident == "self" => {
                self.add(prefix.to_vec(), prefix.last().cloned());
            }
            UseTree::Name(name) => self.add(with(&name.ident), Some(name.ident.to_string())),
            UseTree::Rename(name) => self.add(with(&name.ident), Some(name.rename.to_string())),
            UseTree::Glob(_) => self.add(with(&"*"), None),
            UseTree::Group(group) => {
                group.items.iter().for_each(|tree| self.add_tree(prefix, tree));
            }
        }
    }

    /// Macro arguments have no syntax tree, so this looks for identifiers joined by `::`.
    fn add_tokens(&mut self, tokens: TokenStream) {
        let mut paths: Vec<Vec<String>> = Vec::new();
        let mut colons = 0;
        for token in tokens {
            match (&token, paths.last_mut()) {
                (TokenTree::Punct(punct), _) if punct.as_char() == ':' => {
                    colons += 1;
                    continue;
                }
                (TokenTree::Ident(name), Some(path)) if colons == 2 => path.push(name.to_string()),
                (TokenTree::Ident(name), _) => paths.push(vec![name.to_string()]),
                (TokenTree::Group(group), _) => self.add_tokens(group.stream()),
                _ => paths.push(Vec::new()),
            }
            colons = 0;
        }
        paths.into_iter().filter(|path| path.len() > 1).for_each(|path| self.add(path, None));
    }
}

impl Visit<'_> for Collector {
    fn visit_item(&mut self, item: &Item) {
        let attributes: &[Attribute] = match item {
            Item::Const(item) => &item.attrs,
            Item::Enum(item) => &item.attrs,
            Item::Fn(item) => &item.attrs,
            Item::Impl(item) => &item.attrs,
            Item::Macro(item) => &item.attrs,
            Item::Mod(item) => &item.attrs,
            Item::Static(item) => &item.attrs,
            Item::Struct(item) => &item.attrs,
            Item::Trait(item) => &item.attrs,
            Item::Type(item) => &item.attrs,
            Item::Use(item) => &item.attrs,
            _ => &[],
        };
        if !is_test_only(attributes) {
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item(&mut self, item: &ImplItem) {
        let attributes: &[Attribute] = match item {
            ImplItem::Const(item) => &item.attrs,
            ImplItem::Fn(item) => &item.attrs,
            _ => &[],
        };
        if !is_test_only(attributes) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        self.module.push(item.ident.to_string());
        self.imports.modules.push(self.module.clone());
        if item.content.is_none() {
            self.pending.push(self.module.clone());
        }
        visit::visit_item_mod(self, item);
        self.module.pop();
    }

    fn visit_item_struct(&mut self, item: &syn::ItemStruct) {
        self.imports.types.push((item.ident.to_string(), self.module.clone()));
        visit::visit_item_struct(self, item);
    }

    fn visit_item_enum(&mut self, item: &syn::ItemEnum) {
        self.imports.types.push((item.ident.to_string(), self.module.clone()));
        visit::visit_item_enum(self, item);
    }

    fn visit_item_impl(&mut self, item: &syn::ItemImpl) {
        if let syn::Type::Path(target) = &*item.self_ty
            && let Some(name) = target.path.segments.last()
        {
            self.imports.impls.entry(name.ident.to_string()).or_default().insert(self.file.clone());
        }
        visit::visit_item_impl(self, item);
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.add_tree(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        if path.segments.len() > 1 {
            self.add(path.segments.iter().map(|segment| segment.ident.to_string()).collect(), None);
        }
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, invocation: &syn::Macro) {
        self.visit_path(&invocation.path);
        self.add_tokens(invocation.tokens.clone());
    }

    fn visit_meta_list(&mut self, list: &syn::MetaList) {
        self.visit_path(&list.path);
        self.add_tokens(list.tokens.clone());
    }

    // `pub(in path)` imports nothing.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}
}

/// Whether the attributes include `cfg(test)` or `cfg(all(test, ...))`.
fn is_test_only(attributes: &[Attribute]) -> bool {
    fn needs_test(condition: &Meta) -> bool {
        match condition {
            Meta::Path(path) => path.is_ident("test"),
            Meta::List(list) if list.path.is_ident("cfg") || list.path.is_ident("all") => list
                .parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
                .is_ok_and(|conditions| conditions.iter().any(needs_test)),
            _ => false,
        }
    }
    attributes.iter().any(|attribute| needs_test(&attribute.meta))
}
