//! Renders types and signatures in a normal form, so that equivalent spellings compare equal.
//!
//! Parameter names are omitted, bounds are sorted into one `where` clause, and a type parameter
//! with a default is replaced by that default: adding one leaves existing code valid.

use std::collections::{BTreeMap, BTreeSet};

use rustdoc_types::{
    AssocItemConstraintKind, Function, FunctionSignature, GenericArg, GenericArgs, GenericBound,
    GenericParamDefKind, Generics, Impl, ItemEnum, Path, Term, TraitBoundModifier, Type,
    WherePredicate,
};

use super::index::{Index, Key};

/// The context in which one item's types are rendered.
pub(super) struct Scope<'a> {
    index: &'a Index<'a>,
    item: Key,
    /// The defaults that replace type parameters, by the parameter's name.
    pub(super) defaults: BTreeMap<String, String>,
    /// The type that is rendered as `Self`.
    pub(super) self_type: Option<String>,
}

impl<'a> Scope<'a> {
    pub(super) fn of_item(index: &'a Index<'a>, item: Key) -> Self {
        let mut scope = Self { index, item, defaults: BTreeMap::new(), self_type: None };
        for (name, default) in scope.parameters(item) {
            if let Some(default) = default {
                scope.defaults.insert(name.to_owned(), scope.ty(default));
            }
        }
        scope
    }

    /// `impl<S> Call<S>` is rendered as `impl Call` if `Call` has a default for `S`.
    pub(super) fn of_impl(index: &'a Index<'a>, item: Key, block: &Impl) -> Self {
        let mut scope = Self::of_item(index, item);
        if let Type::ResolvedPath(path) = &block.for_
            && let Some(GenericArgs::AngleBracketed { args, .. }) = path.args.as_deref()
        {
            let args = args.iter().filter(|arg| !matches!(arg, GenericArg::Lifetime(_)));
            for (arg, default) in args.zip(scope.defaults_of(path)) {
                if let (GenericArg::Type(Type::Generic(name)), Some(default)) = (arg, default) {
                    scope.defaults.insert(name.clone(), default);
                }
            }
        }
        scope.self_type = Some(scope.ty(&block.for_));
        scope
    }

    pub(super) fn function(&self, name: &str, function: &Function) -> String {
        let asynchronous = if function.header.is_async { "async " } else { "" };
        let unsafety = if function.header.is_unsafe { "unsafe " } else { "" };
        let (parameters, bounds) = self.generics(&function.generics);
        let signature = self.signature(&function.sig);
        format!("{asynchronous}{unsafety}fn {name}{parameters}{signature}{bounds}")
    }

    /// The parameter list and the `where` clause; either may be empty.
    pub(super) fn generics(&self, generics: &Generics) -> (String, String) {
        let mut parameters = Vec::new();
        let mut bounds = BTreeMap::<String, BTreeSet<String>>::new();
        let mut require = |subject: &str, new: Vec<String>| {
            if !new.is_empty() {
                bounds.entry(subject.to_owned()).or_default().extend(new);
            }
        };
        for parameter in generics.params.iter().filter(|p| !self.defaults.contains_key(&p.name)) {
            let name = &parameter.name;
            match &parameter.kind {
                GenericParamDefKind::Lifetime { outlives } => require(name, outlives.clone()),
                GenericParamDefKind::Type { is_synthetic: true, .. } => {}
                GenericParamDefKind::Type { bounds, .. } => {
                    parameters.push(name.clone());
                    require(name, self.bounds(bounds));
                }
                GenericParamDefKind::Const { type_, .. } => {
                    parameters.push(format!("const {name}: {}", self.ty(type_)));
                }
            }
        }
        for predicate in &generics.where_predicates {
            match predicate {
                WherePredicate::BoundPredicate { type_: Type::Generic(name), .. }
                    if self.defaults.contains_key(name) => {}
                WherePredicate::BoundPredicate { type_, bounds, .. } => {
                    require(&self.ty(type_), self.bounds(bounds));
                }
                WherePredicate::LifetimePredicate { lifetime, outlives } => {
                    require(lifetime, outlives.clone());
                }
                WherePredicate::EqPredicate { lhs, rhs } => {
                    require(&self.ty(lhs), vec![self.term(rhs)]);
                }
            }
        }
        let clauses: Vec<_> = bounds
            .into_iter()
            .map(|(subject, bounds)| format!("{subject}: {}", Vec::from_iter(bounds).join(" + ")))
            .collect();
        (enclose("<", &parameters, ">"), enclose(" where ", &clauses, ""))
    }

    pub(super) fn bounds(&self, bounds: &[GenericBound]) -> Vec<String> {
        let render = |bound: &GenericBound| match bound {
            GenericBound::TraitBound { trait_, modifier: TraitBoundModifier::Maybe, .. } => {
                format!("?{}", self.path(trait_))
            }
            GenericBound::TraitBound { trait_, .. } => self.path(trait_),
            GenericBound::Outlives(lifetime) => lifetime.clone(),
            GenericBound::Use(captured) => format!("use<{} parameters>", captured.len()),
        };
        let mut bounds: Vec<_> = bounds.iter().map(render).collect();
        bounds.sort();
        bounds
    }

    pub(super) fn ty(&self, ty: &Type) -> String {
        let text = match ty {
            Type::ResolvedPath(path) => self.path(path),
            Type::DynTrait(object) => {
                let mut bounds: Vec<_> =
                    object.traits.iter().map(|bound| self.path(&bound.trait_)).collect();
                bounds.sort();
                bounds.extend(object.lifetime.clone());
                format!("dyn {}", bounds.join(" + "))
            }
            Type::Generic(name) => self.defaults.get(name).unwrap_or(name).clone(),
            Type::Primitive(name) => name.clone(),
            Type::FunctionPointer(pointer) => format!("fn{}", self.signature(&pointer.sig)),
            Type::Tuple(types) if types.len() == 1 => format!("({},)", self.list(types)),
            Type::Tuple(types) => format!("({})", self.list(types)),
            Type::Slice(element) => format!("[{}]", self.ty(element)),
            Type::Array { type_, len } => format!("[{}; {len}]", self.ty(type_)),
            Type::Pat { type_, .. } => self.ty(type_),
            Type::ImplTrait(bounds) => format!("impl {}", self.bounds(bounds).join(" + ")),
            Type::Infer => "_".to_owned(),
            Type::RawPointer { is_mutable, type_ } => {
                format!("*{} {}", if *is_mutable { "mut" } else { "const" }, self.ty(type_))
            }
            Type::BorrowedRef { lifetime, is_mutable, type_ } => {
                let lifetime = lifetime.iter().filter(|name| *name != "'_");
                let lifetime: String = lifetime.map(|name| format!("{name} ")).collect();
                format!("&{lifetime}{}{}", if *is_mutable { "mut " } else { "" }, self.ty(type_))
            }
            Type::QualifiedPath { name, args, self_type, .. } => {
                format!("{}::{name}{}", self.ty(self_type), self.arguments(args.as_deref(), &[]))
            }
        };
        if self.self_type.as_ref() == Some(&text) { "Self".to_owned() } else { text }
    }

    pub(super) fn path(&self, path: &Path) -> String {
        let name = self.index.name(self.item.with(path.id), &path.path);
        let Some(arguments) = path.args.as_deref() else { return name };
        name + &self.arguments(Some(arguments), &self.defaults_of(path))
    }

    /// Omits elided lifetimes, and trailing arguments that equal their `defaults`.
    fn arguments(&self, arguments: Option<&GenericArgs>, defaults: &[Option<String>]) -> String {
        let (args, constraints) = match arguments {
            None => return String::new(),
            Some(GenericArgs::ReturnTypeNotation) => return "(..)".to_owned(),
            Some(GenericArgs::Parenthesized { inputs, output }) => {
                return format!("({}){}", self.list(inputs), self.output(output.as_ref()));
            }
            Some(GenericArgs::AngleBracketed { args, constraints }) => (args, constraints),
        };
        let (mut all, mut types) = (Vec::new(), Vec::new());
        for arg in args {
            match arg {
                GenericArg::Lifetime(name) if name == "'_" => {}
                GenericArg::Lifetime(name) => all.push(name.clone()),
                GenericArg::Type(ty) => types.push(self.ty(ty)),
                GenericArg::Const(constant) => types.push(constant.expr.clone()),
                GenericArg::Infer => types.push("_".to_owned()),
            }
        }
        while let Some(last) = types.last()
            && defaults.get(types.len() - 1).and_then(Option::as_ref) == Some(last)
        {
            types.pop();
        }
        all.extend(types);
        all.extend(constraints.iter().map(|constraint| match &constraint.binding {
            AssocItemConstraintKind::Equality(term) => {
                format!("{} = {}", constraint.name, self.term(term))
            }
            AssocItemConstraintKind::Constraint(bounds) => {
                format!("{}: {}", constraint.name, self.bounds(bounds).join(" + "))
            }
        }));
        enclose("<", &all, ">")
    }

    fn signature(&self, signature: &FunctionSignature) -> String {
        let render = |(name, ty): &(String, Type)| match name.as_str() {
            "self" => self.ty(ty).replace("Self", "self"),
            _ => self.ty(ty),
        };
        let inputs: Vec<_> = signature.inputs.iter().map(render).collect();
        format!("({}){}", inputs.join(", "), self.output(signature.output.as_ref()))
    }

    fn output(&self, output: Option<&Type>) -> String {
        output.map_or_else(String::new, |ty| format!(" -> {}", self.ty(ty)))
    }

    fn list(&self, types: &[Type]) -> String {
        types.iter().map(|ty| self.ty(ty)).collect::<Vec<_>>().join(", ")
    }

    fn term(&self, term: &Term) -> String {
        match term {
            Term::Type(ty) => self.ty(ty),
            Term::Constant(constant) => constant.expr.clone(),
        }
    }

    /// The default, if any, of each type or const parameter of the item that `path` names.
    fn defaults_of(&self, path: &Path) -> Vec<Option<String>> {
        let Some((item, _)) = self.index.resolve(self.item.with(path.id)) else {
            return Vec::new();
        };
        let mut scope = Self::of_item(self.index, item);
        self.parameters(item).map(|(name, _)| scope.defaults.remove(name)).collect()
    }

    /// The type and const parameters of a type or trait, with their defaults.
    fn parameters(&self, item: Key) -> impl Iterator<Item = (&'a str, Option<&'a Type>)> + use<'a> {
        let generics = self.index.item(item).and_then(|item| match &item.inner {
            ItemEnum::Struct(definition) => Some(&definition.generics),
            ItemEnum::Enum(definition) => Some(&definition.generics),
            ItemEnum::Trait(definition) => Some(&definition.generics),
            ItemEnum::TypeAlias(definition) => Some(&definition.generics),
            _ => None,
        });
        let parameters = generics.into_iter().flat_map(|generics| &generics.params);
        parameters.filter_map(|parameter| match &parameter.kind {
            GenericParamDefKind::Lifetime { .. } => None,
            GenericParamDefKind::Type { default, .. } => Some((&*parameter.name, default.as_ref())),
            GenericParamDefKind::Const { .. } => Some((&*parameter.name, None)),
        })
    }
}

/// A comma-separated list between `open` and `close`, or nothing if it is empty.
pub(super) fn enclose(open: &str, items: &[String], close: &str) -> String {
    if items.is_empty() { String::new() } else { format!("{open}{}{close}", items.join(", ")) }
}
