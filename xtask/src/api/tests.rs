//! Documents small crates before and after a change, with the real rustdoc, and compares them.

use std::collections::BTreeMap;
use std::process::Command;

use super::*;
use crate::cargo;

/// Documents crates given as name and source. Each may use those before it.
fn document(sources: &[(&str, &str)]) -> Vec<Library> {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let mut libraries: Vec<Library> = Vec::new();
    for (position, (name, source)) in sources.iter().enumerate() {
        let file = directory.join(format!("{name}.rs"));
        fs::write(&file, source).unwrap();
        let run = |mut command: Command| {
            command.arg(&file).args(["--edition=2024", "--crate-type=lib"]);
            command.arg("-L").arg(directory).arg("--out-dir").arg(directory);
            command.args(libraries.iter().map(|library| format!("--extern={}", library.name)));
            cargo::output(&mut command).unwrap();
        };
        run(rustdoc::json_command("rustdoc".as_ref()));
        if position + 1 < sources.len() {
            run(Command::new("rustc"));
        }
        let docs = rustdoc::read(&directory.join(format!("{name}.json"))).unwrap();
        libraries.push(Library { name: (*name).to_owned(), docs, features: BTreeMap::new() });
    }
    libraries
}

/// Compares as the real check does: through the recorded text.
fn compare(before: &[Library], after: &[Library]) -> Vec<String> {
    let listing = list(before, &Listing::default());
    let text: String = before.iter().map(|library| listing.text_of(&library.name)).collect();
    let released: Listing = text.parse().unwrap();
    assert_eq!(released, listing, "the text loses facts:\n{text}");
    released.breaks_in(&list(after, &released))
}

/// The breaks of each pair of sources. Every pair is one module of the same crate.
fn breaks_of(changes: &[(&str, &str)]) -> Vec<String> {
    let version = |sources: Vec<&str>| {
        let module = |(number, source)| format!("pub mod case{number:02} {{ {source} }}\n");
        document(&[("demo", &sources.into_iter().enumerate().map(module).collect::<String>())])
    };
    let (before, after) = changes.iter().copied().unzip();
    let breaks = compare(&version(before), &version(after));
    let of_case = |number| {
        let module = format!("demo::case{number:02}::");
        let reports = breaks.iter().filter(|report| report.starts_with(&module));
        reports.map(|report| report.replace(&module, "")).collect::<Vec<_>>().join("\n")
    };
    (0..changes.len()).map(of_case).collect()
}

/// Each case is the source before, the source after, and a part of the report.
fn assert_caught(cases: &[(&str, &str, &str)]) {
    let changes: Vec<_> = cases.iter().map(|&(before, after, _)| (before, after)).collect();
    for ((before, after, expected), report) in cases.iter().zip(breaks_of(&changes)) {
        assert!(report.contains(expected), "`{before}` to `{after}` was reported as:\n{report}");
    }
}

#[test]
fn removed_and_renamed_items_are_caught() {
    assert_caught(&[
        ("pub fn f() {}", "", "f is no longer public"),
        ("pub struct A;", "pub struct B;", "A is no longer public"),
        ("pub struct A;", "pub(crate) struct A;", "A is no longer public"),
        ("pub struct A;", "#[doc(hidden)] pub struct A;", "A is no longer public"),
        ("mod m { pub struct A; } pub use m::*;", "pub mod m { pub struct A; }", "A is no longer"),
        ("pub use std::time::Instant;", "", "Instant is no longer public"),
        ("pub struct A; impl A { pub fn f() {} }", "pub struct A;", "- fn f()"),
        ("pub struct A; impl A { pub const C: u8 = 0; }", "pub struct A;", "- const C: u8"),
        ("pub struct A { pub a: u8, b: u8 }", "pub struct A { a: u8, b: u8 }", "- field a: u8"),
        ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { B }", "- variant A"),
        ("pub trait T { fn f() {} }", "pub trait T {}", "- fn f()"),
    ]);
}

#[test]
fn changed_signatures_and_field_types_are_caught() {
    assert_caught(&[
        ("pub fn f(_: u8) {}", "pub fn f(_: u16) {}", "- fn (u8)\n  + fn (u16)"),
        ("pub fn f() -> Option<u8> { None }", "pub fn f() -> Option<i8> { None }", "Option<i8>"),
        ("pub fn f() {}", "pub async fn f() {}", "- fn ()"),
        ("pub const fn f() {}", "pub fn f() {}", "- const fn"),
        ("pub fn f<T>(_: T) {}", "pub fn f<T: Send>(_: T) {}", "where T: Send"),
        ("pub fn f() -> impl Copy + Send {}", "pub fn f() -> impl Copy {}", "+ fn () -> impl Copy"),
        ("pub fn f(_: &str) {}", "pub fn f(_: &'static str) {}", "&'static str"),
        ("pub fn f(_: std::io::Error) {}", "pub fn f(_: std::fmt::Error) {}", "fmt::Error"),
        ("pub trait T { fn f(&self); }", "pub trait T { fn f(&mut self); }", "+ fn f(&mut self)"),
        ("pub struct A { pub a: u8 }", "pub struct A { pub a: u16 }", "+ field a: u16"),
        ("pub enum E { A(u8) }", "pub enum E { A(u16) }", "+ variant A(u16)"),
        ("pub enum E { A = 1 }", "pub enum E { A = 2 }", "+ variant A = 2"),
        ("pub const C: u8 = 0;", "pub const C: u16 = 0;", "+ const: u16"),
        ("pub type A = u8;", "pub type A = u16;", "+ type = u16"),
        ("pub struct A(u8);", "pub struct A<T>(T);", "+ struct<T>"),
        ("pub struct A(u8);", "pub struct A<'a>(&'a u8);", "+ struct<'_>"),
        ("pub struct A(pub u8);", "pub struct A<T = u16>(pub T);", "+ field 0: u16"),
        ("pub struct A<T = u8>(T);", "pub struct A(u8);", "- parameter T = u8"),
    ]);
}

#[test]
fn lost_trait_impls_are_caught() {
    assert_caught(&[
        ("#[derive(Clone)] pub struct A;", "pub struct A;", "- implements Clone"),
        ("pub struct A(u8);", "pub struct A(std::rc::Rc<u8>);", "- implements Send"),
        ("pub struct A(u8);", "pub struct A(std::cell::Cell<u8>);", "- implements Sync"),
        ("pub struct A<T>(T);", "pub struct A<T>(*const T);", "- impl<T> Send for A<T>"),
        ("pub trait T {} impl T for u8 {}", "pub trait T {}", "- impl T for u8"),
        (
            "pub struct A; impl From<A> for u8 { fn from(_: A) -> u8 { 0 } }",
            "pub struct A;",
            "- impl From<A> for u8",
        ),
    ]);
}

#[test]
fn growing_or_opening_a_closed_type_is_caught() {
    assert_caught(&[
        ("pub enum E { A }", "pub enum E { A, B }", "- closed { A }\n  + closed { A, B }"),
        ("pub enum E { A { a: u8 } }", "pub enum E { A { a: u8, b: u8 } }", "- variant A { a:"),
        ("pub struct A { pub a: u8 }", "pub struct A { pub a: u8, pub b: u8 }", "{ a, b }"),
        ("pub struct A { pub a: u8 }", "pub struct A { pub a: u8, b: u8 }", "- closed { a }"),
        ("pub struct A(pub u8);", "pub struct A(pub u8, u8);", "- closed (0)"),
        ("pub struct A;", "#[non_exhaustive] pub struct A;", "- closed"),
        ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "- closed { A }"),
        ("pub enum E { A }", "pub enum E { #[non_exhaustive] A }", "+ variant A { .. }"),
    ]);
}

#[test]
fn new_duties_for_implementors_are_caught() {
    assert_caught(&[
        ("pub trait T {}", "pub trait T { fn f(&self); }", "+ requires f"),
        ("pub trait T { fn f() {} }", "pub trait T { fn f(); }", "+ requires f"),
        ("pub trait T {}", "pub trait T { type A; }", "+ requires A"),
        ("pub trait T {}", "pub trait T: Send {}", "+ requires Send"),
        ("pub trait T {}", "pub trait T { fn f() {} }", "- dyn-compatible"),
    ]);
}

#[test]
fn removed_features_are_caught() {
    let with = |features: &[(&str, &[&str])]| {
        let mut libraries = document(&[("demo", "")]);
        for (name, enabled) in features {
            let enabled = enabled.iter().map(ToString::to_string).collect();
            libraries[0].features.insert(name.to_string(), enabled);
        }
        libraries
    };
    let before = with(&[("default", &["sled"]), ("sled", &["dep:sled"]), ("zstd", &[])]);
    let after = with(&[("default", &[]), ("sled", &["other/sled"]), ("serde", &[])]);
    let report = "demo\n  - feature default enables sled\n  - feature zstd";
    assert_eq!(compare(&before, &after), [report]);
}

#[test]
fn compatible_changes_pass() {
    let changes = [
        ("", "pub struct New;"),
        ("pub struct A;", "#[deprecated] #[derive(Clone)] pub struct A; impl A { pub fn f() {} }"),
        ("pub fn f(a: u8) {}", "pub const fn f(b: u8) {}"),
        ("pub fn f<T: Send + Copy>(_: T) {}", "pub fn f<T>(_: T) where T: Copy + Send {}"),
        ("pub struct A { pub a: u8, b: u8 }", "pub struct A { pub c: u8, pub a: u8, d: u8 }"),
        ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
        ("pub trait T { fn f(&self); }", "pub trait T { fn f(&self) {} fn g(&self) {} }"),
        (
            "mod a { pub struct A; } pub use a::A; pub fn f(_: A) {}",
            "mod b { pub mod c { pub struct B; } } pub use b::c::{B as A, B}; pub fn f(_: B) {}",
        ),
        (
            "pub mod m { pub struct A; } pub fn f(_: m::A) {}",
            "pub struct A; pub mod m { pub use super::*; } pub fn f(_: A) {}",
        ),
        (
            "pub struct A(pub u8); impl A { pub fn f(_: u8) -> A { loop {} } } pub fn g(_: A) {}",
            "pub struct A<S = u8>(pub S); impl<S: Copy> A<S> { pub fn f(_: S) -> Self { loop {} } }
             pub fn g(_: A<u8>) {}",
        ),
    ];
    for ((before, after), report) in changes.iter().zip(breaks_of(&changes)) {
        assert_eq!(report, "", "`{before}` to `{after}`");
    }
}

#[test]
fn re_exports_are_followed_into_other_crates() {
    let items = "pub trait Engine { fn get(&self) -> Shares; } pub struct Shares { pub a: u8 }";
    let user = "pub fn open(_: &dyn engine::Engine) -> engine::Shares { loop {} }";
    let before = document(&[("server", &format!("pub mod engine {{ {items} }} {user}"))]);
    let moved = |items: &str| {
        let engine = format!("mod private {{ {items} }} pub use private::{{Engine, Shares}};");
        let server = format!("pub mod engine {{ pub use new::*; }} {user}");
        compare(&before, &document(&[("new", &engine), ("server", &server)]))
    };
    assert_eq!(moved(items), [""; 0]);
    assert_eq!(
        moved(&items.replace("u8", "u16")),
        ["server::engine::Shares\n  - field a: u8\n  + field a: u16"]
    );
}

#[test]
fn protobuf_types_may_neither_grow_nor_shrink() {
    let wire = |items: &str| document(&[("kvorum_wire", &format!("pub mod v1 {{ {items} }}"))]);
    let small = wire(
        "#[derive(Clone, Copy)] pub struct M { pub a: u8 } pub enum E { A } pub trait Service {}",
    );
    let large = wire(
        "#[derive(Clone)] pub struct M { pub a: u8, pub b: String } pub enum E { A, B }
         pub trait Service { fn call(&self); }",
    );
    assert_eq!(compare(&small, &large).len(), 3);
    assert_eq!(compare(&large, &small).len(), 3);
}

#[test]
fn unlisted_items_stale_entries_and_new_exhaustive_types_are_caught() {
    let listing = |source: &str| list(&document(&[("demo", source)]), &Listing::default());
    let released = listing("pub struct Old;");
    let open = listing(
        "pub struct Old; impl Old { pub async fn f() {} } pub const fn g() {}
         #[non_exhaustive] pub enum New { A }",
    );
    let closed =
        listing("pub struct Old; pub enum A { B } pub struct C(pub u8); pub struct D(u8);");
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("xtask")).unwrap();
    let problems = |listed: &Listing, current: &Listing| -> Vec<String> {
        unreleased::write(root.path(), &released, listed).unwrap();
        let Err(error) = unreleased::check(root.path(), &released, current) else { return vec![] };
        error.to_string().lines().skip(1).map(|line| line.trim().to_owned()).collect()
    };
    let items = ["demo::New", "demo::New variant A", "demo::Old fn f", "demo::g"];
    assert_eq!(problems(&open, &open), [""; 0]);
    assert_eq!(problems(&released, &open), items.map(|item| format!("not listed: {item}")));
    assert_eq!(problems(&open, &released), items.map(|item| format!("stale: {item}")));
    assert_eq!(problems(&closed, &closed), ["demo::A", "demo::C"]);
}
