//! Reads the TOML settings file and explains common mistakes in it. `layers.rs` defines the
//! precedence of the layers.

use std::path::Path;

use kvorum_textfile::read_to_string;
use toml::de::{DeTable, DeValue};

use super::error::{Result, invalid};
use super::layers::{Settings, Source};
use super::table::{Kind, SETTINGS, Setting};

/// The file size limit, about 100 times the size of a fully annotated file.
const MAX_FILE_BYTES: u64 = 1 << 20;

impl Settings {
    /// Reads a TOML settings file. `named_by` is the origin of the path for error messages, such as
    /// `flag --config`.
    ///
    /// # Errors
    /// The file is unreadable or not TOML, or has an unknown key or a value of the wrong type.
    pub fn from_file(path: &Path, named_by: &str) -> Result<Settings> {
        let text = read_to_string(path, MAX_FILE_BYTES).map_err(|error| {
            invalid!("cannot read {} ({named_by}), which must be a TOML file", path.display())
                .caused_by(error)
        })?;
        // TOML does not accept a lone carriage return as a line ending.
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let line = |at: usize| text[..at].matches('\n').count() + 1;
        let table = DeTable::parse(&text).map_err(|error| {
            let line = line(error.span().map_or(0, |span| span.start));
            let written = text.lines().nth(line - 1).unwrap_or_default();
            let error_text =
                non_ascii_space(written).or_else(|| unquoted(written)).unwrap_or_else(|| {
                    format!("this is not TOML: {}", error.message().replace('\n', ", "))
                });
            invalid!("{}:{line}: {error_text}", path.display())
        })?;
        let mut settings = Settings::default();
        for (key, value) in table.get_ref() {
            let source = Source::File { path: path.to_owned(), line: line(key.span().start) };
            let key = key.get_ref();
            let Some(setting) = Setting::find(key) else {
                return Err(invalid!(
                    "{}: there is no such setting; {}",
                    source.location(key),
                    suggest_key(key)
                ));
            };
            let Some(found) = text_of(setting.kind, value.get_ref()) else {
                let (location, written) = (source.location(key), &text[value.span()]);
                return Err(invalid!(
                    "{location}: `{written}` is not {} ({})",
                    setting.kind.words(),
                    setting.allowed
                ));
            };
            settings.insert(setting.key, found, source);
        }
        Ok(settings)
    }
}

/// Suggests a replacement for an unknown key.
fn suggest_key(key: &str) -> String {
    match Setting::find(&key.to_lowercase().replace('_', "-")) {
        Some(setting) => format!("it is written {}", setting.key),
        None => format!("use one of {}", SETTINGS.each_ref().map(Setting::key).join(", ")),
    }
}

/// Diagnoses non-ASCII whitespace, which TOML rejects. It usually comes from text copied from a web
/// page.
fn non_ascii_space(line: &str) -> Option<String> {
    let is_odd = |c: char| c.is_whitespace() && !c.is_ascii();
    line.contains(is_odd).then(|| {
        "there is a no-break space in this line; replace it with a regular space".to_owned()
    })
}

/// Diagnoses a value with missing quotes, which the parser would report as an invalid number.
fn unquoted(line: &str) -> Option<String> {
    const CURLY: &[char] = &['“', '”', '„', '‘', '’'];
    let (key, value) = line.split_once('=')?;
    let setting = Setting::find(key.trim())?;
    let value = value.split(" #").next().unwrap_or_default().trim();
    if value.is_empty() || value.contains(['"', '\'']) {
        return None;
    }
    let key = setting.key;
    let bare = |text: &str| {
        text.trim_matches(|c: char| CURLY.contains(&c) || c.is_whitespace()).to_owned()
    };
    Some(match setting.kind {
        Kind::Number | Kind::Switch => {
            format!("{key}: `{value}` is not {} ({})", setting.kind.words(), setting.allowed)
        }
        Kind::Text | Kind::TextOrNumber if value.starts_with(CURLY) => {
            format!("{key}: text needs straight quotes: {key} = \"{}\"", bare(value))
        }
        Kind::Text | Kind::TextOrNumber => {
            format!("{key}: text needs quotes: {key} = \"{}\"", bare(value))
        }
        Kind::List => {
            let elements = value
                .trim_matches(['[', ']'])
                .split(',')
                .map(bare)
                .filter(|element| !element.is_empty());
            let quoted: Vec<String> = elements.map(|element| format!("\"{element}\"")).collect();
            format!("{key}: each list element needs quotes: {key} = [{}]", quoted.join(", "))
        }
    })
}

/// Converts a TOML value to its flag syntax. Returns `None` if it has the wrong type.
fn text_of(kind: Kind, value: &DeValue<'_>) -> Option<String> {
    match (kind, value) {
        (Kind::Text | Kind::TextOrNumber, DeValue::String(text)) => Some(text.to_string()),
        (Kind::Number | Kind::TextOrNumber, DeValue::Integer(number)) => {
            i64::from_str_radix(number.as_str(), number.radix())
                .ok()
                .map(|number| number.to_string())
        }
        (Kind::Switch, DeValue::Boolean(is_on)) => Some(is_on.to_string()),
        (Kind::List, DeValue::Array(elements)) => {
            let elements: Option<Vec<&str>> =
                elements.iter().map(|element| element.get_ref().as_str()).collect();
            elements.map(|elements| elements.join(","))
        }
        _ => None,
    }
}
