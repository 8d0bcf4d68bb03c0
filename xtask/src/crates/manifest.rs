//! The fields of a manifest that crates.io and docs.rs use.

use std::collections::BTreeSet;

use crate::cargo::{INTERNAL_FEATURES, Metadata, Package};
use crate::release::NAMES_TAKEN;

/// The limit of crates.io, for keywords and for categories.
const MAX_ENTRIES: usize = 5;
const MAX_KEYWORD_LENGTH: usize = 20;
/// The slugs of <https://crates.io/category_slugs> that could fit a crate of this workspace.
/// crates.io drops an unknown one with only a warning, after the version is published.
const CATEGORIES: &str = "algorithms api-bindings asynchronous authentication caching \
    command-line-interface command-line-utilities compilers compression concurrency config \
    cryptography data-structures database database-implementations date-and-time development-tools \
    development-tools::debugging development-tools::profiling development-tools::testing encoding \
    filesystem internationalization mathematics memory-management network-programming no-std \
    no-std::no-alloc os os::linux-apis os::unix-apis parser-implementations parsing rust-patterns \
    science simulation text-processing value-formatting visualization web-programming \
    web-programming::http-client web-programming::http-server";

pub(super) fn problems(package: &Package, workspace: &Metadata) -> Vec<String> {
    let mut problems = Vec::new();
    if package.description.as_ref().is_none_or(|text| text.trim().is_empty()) {
        problems.push("add a description".to_owned());
    }
    let taken = NAMES_TAKEN.iter().find(|(name, _)| *name == package.name);
    let address = format!("https://docs.rs/{}", taken.map_or(&*package.name, |it| it.1));
    if package.documentation.as_ref() != Some(&address) {
        problems.push(format!("set `documentation` to {address}"));
    }
    for (field, entries) in [("keywords", &package.keywords), ("categories", &package.categories)] {
        if !(1..=MAX_ENTRIES).contains(&entries.len()) {
            problems.push(format!("give it 1 to {MAX_ENTRIES} {field}"));
        }
    }
    for keyword in package.keywords.iter().filter(|keyword| !is_keyword(keyword)) {
        problems.push(format!(
            "the keyword `{keyword}` must start with a letter or digit, and have at most \
             {MAX_KEYWORD_LENGTH} letters, digits, `-`, `_` or `+`"
        ));
    }
    for category in package.categories.iter().filter(|it| !CATEGORIES.split(' ').any(|c| c == *it))
    {
        problems.push(format!(
            "unknown category `{category}`; if crates.io has it, add it to {}",
            file!()
        ));
    }
    problems.extend(shared_field(package, workspace));
    problems.extend(docs_problem(package));
    problems
}

fn is_keyword(text: &str) -> bool {
    text.len() <= MAX_KEYWORD_LENGTH
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "-_+".contains(it))
}

fn shared_field(package: &Package, workspace: &Metadata) -> Option<String> {
    let keywords = BTreeSet::from_iter(&package.keywords);
    workspace.published().filter(|other| other.name != package.name).find_map(|other| {
        let field = if other.description == package.description {
            "description"
        } else if BTreeSet::from_iter(&other.keywords) == keywords {
            "keywords"
        } else {
            return None;
        };
        Some(format!("it has the {field} of {}; give it its own", other.name))
    })
}

/// docs.rs must show every feature, except the internal one.
fn docs_problem(package: &Package) -> Option<String> {
    let settings = &package.metadata["docs"]["rs"];
    let all = package.features.keys().map(String::as_str).filter(|name| *name != "default");
    let public: BTreeSet<_> =
        all.clone().filter(|name| !INTERNAL_FEATURES.contains(name)).collect();
    let shown: BTreeSet<_> = if settings["all-features"] == true {
        all.collect()
    } else {
        settings["features"].as_array().into_iter().flatten().filter_map(|it| it.as_str()).collect()
    };
    let setting = if INTERNAL_FEATURES.iter().any(|name| package.features.contains_key(*name)) {
        format!("features = {:?}", Vec::from_iter(&public))
    } else {
        "all-features = true".to_owned()
    };
    (!settings.is_object() || shown != public)
        .then(|| format!("set `{setting}` in [package.metadata.docs.rs]"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn complete(name: &str) -> Package {
        Package {
            name: name.into(),
            description: Some(format!("About {name}.")),
            documentation: Some(format!("https://docs.rs/{name}")),
            keywords: vec![name.into(), "exactly-20-letters+_".into()],
            categories: vec!["development-tools::testing".into()],
            features: [("serde".into(), Vec::new())].into(),
            metadata: json!({ "docs": { "rs": { "all-features": true } } }),
            ..Package::default()
        }
    }

    fn after(change: impl Fn(&mut Package)) -> Vec<String> {
        let mut workspace =
            Metadata { packages: vec![complete("a"), complete("b")], ..Metadata::default() };
        change(&mut workspace.packages[0]);
        problems(&workspace.packages[0], &workspace)
    }

    #[test]
    fn each_missing_or_invalid_field_is_found() {
        #[track_caller]
        fn finds(words: &str, change: impl Fn(&mut Package)) {
            let found = after(change);
            assert!(matches!(&found[..], [one] if one.contains(words)), "{found:?}");
        }
        assert_eq!(after(|_| ()), [""; 0]);
        finds("add a description", |it| it.description = None);
        finds("the description of b", |it| it.description = complete("b").description);
        finds("https://docs.rs/a", |it| it.documentation = complete("b").documentation);
        finds("the keywords of b", |it| it.keywords[0] = "b".into());
        finds("1 to 5 keywords", |it| it.keywords = vec!["x".into(); 6]);
        finds("the keyword", |it| it.keywords[1].push('x'));
        finds("the keyword", |it| it.keywords[0] = "two words".into());
        finds("the keyword", |it| it.keywords[0] = "-x".into());
        finds("1 to 5 categories", |it| it.categories.clear());
        finds("unknown category", |it| it.categories[0] = "testing".into());
        finds("all-features = true", |it| it.metadata = json!(null));
        finds(r#"features = ["serde"]"#, |it| drop(it.features.insert("fuzzing".into(), vec![])));
    }

    #[test]
    fn a_list_of_the_public_features_hides_the_internal_one() {
        let found = after(|package| {
            package.features.insert("fuzzing".into(), Vec::new());
            package.metadata = json!({ "docs": { "rs": { "features": ["serde"] } } });
        });
        assert_eq!(found, [""; 0]);
    }
}
