//! A public API as text, and the rule that compares two of them.
//!
//! Each public path is followed by indented facts that a dependent crate may rely on:
//!
//! ```text
//! kvorum_ring::Example
//!     closed { a, b }
//!     field a: u32
//!     fn new(u32) -> Self
//!     implements Clone, Send
//! ```
//!
//! Every released fact must still hold, and new facts break nothing. The exception is `requires`,
//! the items that implementors of a trait must define: that list may only shrink.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use anyhow::{Context, Error, Result};

pub(super) const IMPLEMENTS: &str = "implements ";
pub(super) const REQUIRES: &str = "requires ";
/// Facts with these prefixes share one line of the text.
const LISTS: [&str; 2] = [IMPLEMENTS, REQUIRES];
const INDENT: &str = "    ";

#[derive(Debug, Default, PartialEq)]
pub(super) struct Listing {
    facts: BTreeMap<String, BTreeSet<String>>,
}

impl Listing {
    pub(super) fn extend(&mut self, path: &str, facts: impl IntoIterator<Item = String>) {
        self.facts.entry(path.to_owned()).or_default().extend(facts);
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.facts.contains_key(path)
    }

    pub(super) fn len(&self) -> usize {
        self.facts.len()
    }

    /// Every path, and every named member, as in `kvorum_ring::Example fn new`.
    pub(super) fn items(&self) -> BTreeSet<String> {
        let mut items: BTreeSet<String> = self.facts.keys().cloned().collect();
        for (path, facts) in &self.facts {
            for fact in facts {
                let words: Vec<&str> = subject(fact).split(' ').collect();
                if let [.., kind, name] = words[..]
                    && matches!(kind, "fn" | "const" | "type" | "field" | "variant" | "feature")
                    && name != "fn"
                {
                    items.insert(format!("{path} {kind} {name}"));
                }
            }
        }
        items
    }

    /// The paths of the exhaustive structs and enums.
    pub(super) fn closed_types(&self) -> BTreeSet<&str> {
        let is_closed =
            |facts: &BTreeSet<String>| facts.iter().any(|fact| subject(fact) == "closed");
        let closed = self.facts.iter().filter(|(_, facts)| is_closed(facts));
        closed.map(|(path, _)| path.as_str()).collect()
    }

    /// The text of one crate's paths.
    pub(super) fn text_of(&self, library: &str) -> String {
        let mut text = String::new();
        for (path, facts) in &self.facts {
            if path.split("::").next() != Some(library) {
                continue;
            }
            text += &format!("{path}\n");
            let is_single = |fact: &&String| !LISTS.iter().any(|list| fact.starts_with(list));
            let (kinds, members): (Vec<_>, Vec<_>) =
                facts.iter().filter(is_single).partition(|fact| !fact.contains(' '));
            for fact in kinds.into_iter().chain(members) {
                text += &format!("{INDENT}{fact}\n");
            }
            for list in LISTS {
                let names: Vec<_> = facts.iter().filter_map(|f| f.strip_prefix(list)).collect();
                if !names.is_empty() {
                    text += &format!("{INDENT}{list}{}\n", names.join(", "));
                }
            }
        }
        text
    }

    /// One report for each path of this released API that `current` breaks.
    pub(super) fn breaks_in(&self, current: &Self) -> Vec<String> {
        let mut breaks = Vec::new();
        for (path, released) in &self.facts {
            let Some(current) = current.facts.get(path) else {
                breaks.push(format!("{path} is no longer public"));
                continue;
            };
            let lost: Vec<_> =
                released.difference(current).filter(|fact| !fact.starts_with(REQUIRES)).collect();
            let replaces_lost = |fact: &str| lost.iter().any(|old| subject(old) == subject(fact));
            let added = current
                .difference(released)
                .filter(|fact| fact.starts_with(REQUIRES) || replaces_lost(fact));
            let lines: Vec<_> = (lost.iter().map(|fact| format!("  - {fact}")))
                .chain(added.map(|fact| format!("  + {fact}")))
                .collect();
            if !lines.is_empty() {
                breaks.push(format!("{path}\n{}", lines.join("\n")));
            }
        }
        breaks
    }
}

impl FromStr for Listing {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut listing = Self::default();
        let mut path = None;
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let Some(fact) = line.strip_prefix(INDENT) else {
                path = Some(line);
                continue;
            };
            let path = path.with_context(|| format!("no path precedes `{fact}`"))?;
            match LISTS.iter().find_map(|list| Some((list, fact.strip_prefix(list)?))) {
                Some((list, names)) => {
                    listing.extend(path, names.split(", ").map(|name| format!("{list}{name}")));
                }
                None => listing.extend(path, [fact.to_owned()]),
            }
        }
        Ok(listing)
    }
}

/// The subject of a fact, such as `fn new`, used to show a changed fact next to the released one.
fn subject(fact: &str) -> &str {
    fact.split(['(', '<', '{', ':', '=']).next().unwrap_or(fact).trim_end()
}
