//! Decides which facts about a public item dependent crates may rely on.
//!
//! A struct that can be built with a literal, or an enum that can be matched exhaustively, gets
//! one fact `closed` with all its members. A new member or `#[non_exhaustive]` breaks that fact.

use std::collections::BTreeMap;

use rustdoc_types::{
    Attribute, Enum, GenericParamDefKind, Generics, Id, Impl, Item, ItemEnum, Struct, StructKind,
    Trait, Type, VariantKind,
};

use super::index::{Export, Index, Key};
use super::listing::{IMPLEMENTS, REQUIRES};
use super::render::{Scope, enclose};

/// Traits that the compiler implements and stable code cannot name.
const UNSTABLE: [&str; 4] = ["Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"];

pub(super) fn features(features: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    let mut facts = Vec::new();
    for (name, enabled) in features {
        facts.push(format!("feature {name}"));
        let enabled = enabled.iter().filter(|other| features.contains_key(*other));
        facts.extend(enabled.map(|other| format!("feature {name} enables {other}")));
    }
    facts
}

pub(super) fn export(index: &Index<'_>, export: &Export) -> Vec<String> {
    match *export {
        Export::Foreign(ref name) => vec![format!("use {name}")],
        Export::Item(key) => {
            let scope = Scope::of_item(index, key);
            let mut description = Description { index, key, scope, facts: vec![] };
            if let Some(item) = index.item(key) {
                description.item(item);
            }
            description.facts
        }
    }
}

struct Description<'a> {
    index: &'a Index<'a>,
    key: Key,
    scope: Scope<'a>,
    facts: Vec<String>,
}

impl<'a> Description<'a> {
    fn item(&mut self, item: &Item) {
        match &item.inner {
            ItemEnum::Module(_) => self.facts.push("mod".to_owned()),
            ItemEnum::Struct(definition) => self.structure(item, definition),
            ItemEnum::Enum(definition) => self.enumeration(item, definition),
            ItemEnum::Trait(definition) => self.interface(definition),
            ItemEnum::TypeAlias(alias) => {
                self.header("type", &alias.generics);
                self.facts.push(format!("type = {}", self.scope.ty(&alias.type_)));
            }
            ItemEnum::Function(_) => self.facts.extend(member(&self.scope, "", item)),
            ItemEnum::Constant { type_, .. } => {
                self.facts.push(format!("const: {}", self.scope.ty(type_)));
            }
            ItemEnum::Static(definition) => {
                self.facts.push(format!("static: {}", self.scope.ty(&definition.type_)));
            }
            other => self.facts.push(format!("{:?}", other.item_kind()).to_lowercase()),
        }
    }

    fn header(&mut self, keyword: &str, generics: &Generics) {
        let is_lifetime = |kind: &_| matches!(kind, &GenericParamDefKind::Lifetime { .. });
        let lifetimes = generics.params.iter().filter(|parameter| is_lifetime(&parameter.kind));
        let lifetimes: Vec<_> = lifetimes.map(|_| "'_".to_owned()).collect();
        let (parameters, bounds) = self.scope.generics(generics);
        self.facts.push(format!("{keyword}{}{parameters}{bounds}", enclose("<", &lifetimes, ">")));
        let defaults = self.scope.defaults.iter();
        self.facts.extend(defaults.map(|(name, ty)| format!("parameter {name} = {ty}")));
    }

    fn structure(&mut self, item: &Item, definition: &Struct) {
        self.header("struct", &definition.generics);
        let (fields, has_private) = match &definition.kind {
            StructKind::Unit => (Vec::new(), false),
            StructKind::Tuple(ids) => (self.fields(ids.iter().flatten()), ids.contains(&None)),
            StructKind::Plain { fields, has_stripped_fields } => {
                (self.fields(fields), *has_stripped_fields)
            }
        };
        if !has_private && Self::is_exhaustive(item) {
            let names = fields.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
            self.facts.push(match definition.kind {
                StructKind::Unit => "closed".to_owned(),
                StructKind::Tuple(_) => format!("closed ({names})"),
                StructKind::Plain { .. } => format!("closed {{ {names} }}"),
            });
        }
        self.facts.extend(fields.iter().map(|(name, ty)| format!("field {name}: {ty}")));
        self.impls(&definition.impls);
    }

    fn enumeration(&mut self, item: &Item, definition: &Enum) {
        self.header("enum", &definition.generics);
        if !definition.has_stripped_variants && Self::is_exhaustive(item) {
            // In declaration order, on which casts and derived comparisons depend.
            let names: Vec<_> = self.members(&definition.variants).map(|(name, _)| name).collect();
            self.facts.push(format!("closed {{ {} }}", names.join(", ")));
        }
        for (name, item) in self.members(&definition.variants) {
            let ItemEnum::Variant(variant) = &item.inner else { continue };
            let (fields, has_hidden) = match &variant.kind {
                VariantKind::Plain => (Vec::new(), false),
                VariantKind::Tuple(ids) => (self.fields(ids.iter().flatten()), ids.contains(&None)),
                VariantKind::Struct { fields, has_stripped_fields } => {
                    (self.fields(fields), *has_stripped_fields)
                }
            };
            let named: Vec<_> = fields.iter().map(|(name, ty)| format!("{name}: {ty}")).collect();
            let shape = if has_hidden || item.attrs.contains(&Attribute::NonExhaustive) {
                self.facts.extend(named.iter().map(|field| format!("field {name}.{field}")));
                " { .. }".to_owned()
            } else if matches!(variant.kind, VariantKind::Tuple(_)) {
                enclose("(", &fields.into_iter().map(|(_, ty)| ty).collect::<Vec<_>>(), ")")
            } else {
                enclose(" { ", &named, " }")
            };
            let value = variant.discriminant.as_ref().map(|d| format!(" = {}", d.value));
            self.facts.push(format!("variant {name}{shape}{}", value.unwrap_or_default()));
        }
        self.impls(&definition.impls);
    }

    fn interface(&mut self, definition: &Trait) {
        let unsafety = if definition.is_unsafe { "unsafe " } else { "" };
        self.header(&format!("{unsafety}trait"), &definition.generics);
        for supertrait in self.scope.bounds(&definition.bounds) {
            self.facts.push(format!("extends {supertrait}"));
            // The names in this list cannot contain its separator.
            self.facts.push(format!("{REQUIRES}{}", supertrait.replace(", ", ",")));
        }
        if definition.is_dyn_compatible {
            self.facts.push("dyn-compatible".to_owned());
        }
        for (name, item) in self.members(&definition.items) {
            self.facts.extend(member(&self.scope, name, item));
            let is_required = match &item.inner {
                ItemEnum::Function(function) => !function.has_body,
                ItemEnum::AssocConst { value, .. } => value.is_none(),
                _ => true,
            };
            if is_required {
                self.facts.push(format!("{REQUIRES}{name}"));
            }
        }
        self.impls(&definition.implementations);
    }

    /// An impl is listed under the workspace type that it is for. An impl for any other type is
    /// listed under the trait or the types that it mentions.
    fn impls(&mut self, ids: &[Id]) {
        for key in ids.iter().map(|&id| self.key.with(id)).collect::<Vec<_>>() {
            let Some(Item { inner: ItemEnum::Impl(block), .. }) = self.index.item(key) else {
                continue;
            };
            let owner = self.owner(&block.for_);
            let is_ours = owner.is_none_or(|owner| owner == self.key);
            if is_ours && block.blanket_impl.is_none() && !block.is_negative {
                self.implementation(key, block, owner.is_some());
            }
        }
    }

    fn implementation(&mut self, key: Key, block: &Impl, is_for_this_type: bool) {
        let scope = Scope::of_impl(self.index, key, block);
        let target = scope.self_type.clone().unwrap_or_default();
        let (parameters, bounds) = scope.generics(&block.generics);
        let has_type_arguments =
            target.split(['<', ',']).skip(1).any(|argument| !argument.trim().starts_with('\''));
        let is_plain = is_for_this_type
            && !(target.starts_with('&') || has_type_arguments)
            && parameters.is_empty()
            && bounds.is_empty();
        let members = self.members(&block.items);
        let Some(interface) = &block.trait_ else {
            let context = format!(" in impl{parameters} {target}{bounds}");
            let context = if is_plain { "" } else { &context };
            let facts = members.flat_map(|(name, item)| member(&scope, name, item));
            self.facts.extend(facts.map(|fact| fact + context));
            return;
        };
        let interface = scope.path(interface);
        if UNSTABLE.contains(&&*interface) {
            return;
        }
        let mut types: Vec<_> = members
            .filter_map(|(name, item)| match &item.inner {
                ItemEnum::AssocType { type_: Some(ty), .. } => {
                    Some(format!("{name} = {}", scope.ty(ty)))
                }
                _ => None,
            })
            .collect();
        types.sort();
        self.facts.push(if is_plain && types.is_empty() && !interface.contains(',') {
            format!("{IMPLEMENTS}{interface}")
        } else {
            let types = enclose(" { ", &types, " }");
            format!("impl{parameters} {interface} for {target}{bounds}{types}")
        });
    }

    /// The workspace type that `ty` is, or is a reference to.
    fn owner(&self, ty: &Type) -> Option<Key> {
        match ty {
            Type::ResolvedPath(path) => Some(self.index.resolve(self.key.with(path.id))?.0),
            Type::BorrowedRef { type_, .. } => self.owner(type_),
            _ => None,
        }
    }

    fn is_exhaustive(item: &Item) -> bool {
        !item.attrs.contains(&Attribute::NonExhaustive)
    }

    /// Names and types: named fields in alphabetical order, tuple fields by position.
    fn fields<'i>(&self, ids: impl IntoIterator<Item = &'i Id>) -> Vec<(&'a str, String)> {
        let mut fields: Vec<_> = self
            .members(ids)
            .filter_map(|(name, item)| match &item.inner {
                ItemEnum::StructField(ty) => Some((name, self.scope.ty(ty))),
                _ => None,
            })
            .collect();
        fields.sort_by_key(|(name, _)| (name.parse::<usize>().ok(), *name));
        fields
    }

    fn members<'i>(
        &self,
        ids: impl IntoIterator<Item = &'i Id>,
    ) -> std::vec::IntoIter<(&'a str, &'a Item)> {
        let items = ids.into_iter().filter_map(|&id| self.index.item(self.key.with(id)));
        let named: Vec<_> = items.filter_map(|item| Some((item.name.as_deref()?, item))).collect();
        named.into_iter()
    }
}

/// The facts about a function, or about an associated constant or type.
fn member(scope: &Scope<'_>, name: &str, item: &Item) -> Vec<String> {
    match &item.inner {
        // Two facts, so that a function may become `const`.
        ItemEnum::Function(function) if function.header.is_const => {
            vec![scope.function(name, function), format!("const fn {name}").trim().to_owned()]
        }
        ItemEnum::Function(function) => vec![scope.function(name, function)],
        ItemEnum::AssocConst { type_, .. } => vec![format!("const {name}: {}", scope.ty(type_))],
        ItemEnum::AssocType { bounds, .. } => {
            vec![format!("type {name}{}", enclose(": ", &scope.bounds(bounds), ""))]
        }
        _ => Vec::new(),
    }
}
