//! Turns the text of the file into contexts. No message quotes a value or an unusual key, because
//! someone may have pasted a token there.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use toml_edit::{Document, Item, Key, TableLike};

use super::{Context, ContextFile, check_endpoints, check_name};
use crate::{CredentialArgs, Exit, Failure, endpoint};

pub(super) const CURRENT: &str = "current";
pub(super) const CONTEXTS: &str = "contexts";
const KEYS: &str = "endpoints, keyspace, tls, tls-ca, token-file, token-without-tls, \
                    cluster-key-file, tls-client-cert and tls-client-key";

/// A mistake, and its place in the text.
struct Mistake {
    span: Option<Range<usize>>,
    message: String,
}

/// Where the paths in the file start.
#[derive(Clone, Copy)]
struct Roots<'a> {
    directory: &'a Path,
    home: Option<&'a Path>,
}

/// `path` is where `text` comes from, and `home` the meaning of `~`.
pub(super) fn parse(path: &Path, text: &str, home: Option<&Path>) -> Result<ContextFile, Failure> {
    // TOML does not accept a lone carriage return as a line ending.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let roots = Roots { directory: path.parent().unwrap_or(path), home };
    parse_document(path, &text, roots).map_err(|Mistake { span, message }| {
        let before = text.bytes().take(span.map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        Failure::new(Exit::Usage, format!("{}:{line}: {message}", path.display()))
    })
}

fn parse_document(path: &Path, text: &str, roots: Roots<'_>) -> Result<ContextFile, Mistake> {
    let document = Document::parse(text).map_err(|error| not_toml(text, &error))?;
    let mut current = None;
    let mut contexts = BTreeMap::new();
    for (key, item) in entries(document.as_table()) {
        match (key.get(), item.as_table_like()) {
            (CURRENT, _) => current = Some(text_of(key, item)?).filter(|name| !name.is_empty()),
            (CONTEXTS, Some(tables)) => {
                for (name, table) in entries(tables) {
                    contexts.insert(name.get().to_owned(), parse_context(name, table, roots)?);
                }
            }
            _ => return Err(mistake(key, "expected `current = \"NAME\"` or `[contexts.NAME]`")),
        }
    }
    Ok(ContextFile { path: path.to_owned(), document: document.into_mut(), current, contexts })
}

fn parse_context(name: &Key, item: &Item, roots: Roots<'_>) -> Result<Context, Mistake> {
    let table = item.as_table_like().ok_or_else(|| mistake(name, "expected `[contexts.NAME]`"))?;
    check_name(name.get()).map_err(|message| mistake(name, message))?;
    let mut context =
        Context { endpoints: Vec::new(), keyspace: None, credentials: CredentialArgs::default() };
    for (key, item) in entries(table) {
        match key.get() {
            "endpoints" => context.endpoints = endpoints_of(key, item)?,
            "keyspace" => context.keyspace = Some(text_of(key, item)?).filter(|it| !it.is_empty()),
            "token" | "password" | "cluster-key" => {
                let message = "a context stores no secret; move it to a file, and set token-file \
                               or cluster-key-file";
                return Err(mistake(key, message));
            }
            CURRENT => return Err(mistake(key, "`current` belongs above the first context")),
            _ => set_credential(&mut context.credentials, key, item, roots)?,
        }
    }
    if context.endpoints.is_empty() {
        return Err(mistake(name, "this context lacks `endpoints = [\"HOST:PORT\"]`"));
    }
    Ok(context)
}

fn set_credential(
    credentials: &mut CredentialArgs,
    key: &Key,
    item: &Item,
    roots: Roots<'_>,
) -> Result<(), Mistake> {
    for (name, is_on) in credentials.switches_mut() {
        if name == key.get() {
            let wrong = || mistake(key, format!("{name} must be true or false, without quotes"));
            *is_on = item.as_bool().ok_or_else(wrong)?;
            return Ok(());
        }
    }
    for (name, file) in credentials.files_mut() {
        if name == key.get() {
            *file = Some(path_of(key, item, roots)?);
            return Ok(());
        }
    }
    Err(mistake(key, format!("there is no such setting; a context has {KEYS}")))
}

/// Takes a list, or one string as `--endpoint` does.
fn endpoints_of(key: &Key, item: &Item) -> Result<Vec<String>, Mistake> {
    let texts: Option<Vec<&str>> = match item.as_array() {
        Some(list) => list.iter().map(toml_edit::Value::as_str).collect(),
        None => item.as_str().map(|text| vec![text]),
    };
    let texts = texts.ok_or_else(|| mistake(key, "expected `endpoints = [\"HOST:PORT\"]`"))?;
    let mut endpoints = Vec::new();
    for text in texts.iter().flat_map(|text| text.split(',')) {
        let normal = endpoint::normalise(text, endpoint::CLIENT_PORT);
        endpoints.push(normal.map_err(|message| mistake(key, message))?);
    }
    check_endpoints(&endpoints).map_err(|message| mistake(key, message))?;
    Ok(endpoints)
}

fn path_of(key: &Key, item: &Item, roots: Roots<'_>) -> Result<PathBuf, Mistake> {
    let text = text_of(key, item)?;
    // Joined to a directory, a secret would no longer be recognised, and errors would show it.
    if crate::credentials::is_secret(&text) {
        let message = format!("{} takes the name of a file, not the secret itself", key.get());
        return Err(mistake(key, message));
    }
    match (text.strip_prefix("~/"), roots.home) {
        (Some(rest), Some(home)) => Ok(home.join(rest)),
        _ => Ok(roots.directory.join(text)),
    }
}

fn text_of(key: &Key, item: &Item) -> Result<String, Mistake> {
    let wrong = || mistake(key, format!("{} must be text in quotes", key.get()));
    Ok(item.as_str().ok_or_else(wrong)?.trim().to_owned())
}

fn entries(table: &dyn TableLike) -> impl Iterator<Item = (&Key, &Item)> {
    table.iter().filter_map(|(name, _)| table.get_key_value(name))
}

fn mistake(key: &Key, message: impl Into<String>) -> Mistake {
    Mistake { span: key.span(), message: message.into() }
}

/// Names the characters that web pages and word processors put in, which are hard to see.
fn not_toml(text: &str, error: &toml_edit::TomlError) -> Mistake {
    let at = error.span().map_or(0, |span| span.start);
    let start = text.get(..at).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    let line = text[start..].lines().next().unwrap_or_default();
    let message = if line.contains(|c: char| c.is_whitespace() && !c.is_ascii()) {
        "there is a no-break space in this line; replace it with a regular space".to_owned()
    } else if line.contains(['“', '”', '„', '‘', '’']) {
        "there are curly quotes in this line; replace them with straight ones".to_owned()
    } else {
        format!("this is not TOML: {}", error.message().trim().replace('\n', ", "))
    };
    Mistake { span: error.span(), message }
}
