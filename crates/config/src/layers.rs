//! Merges settings from flags, environment variables and the file. Each value keeps its origin, for
//! errors and for `kvnode config`. `table.rs` defines the allowed values, and `file.rs` reads the
//! file.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use super::error::{Result, SettingsError, invalid};
use super::table::{Kind, SETTINGS, Setting};

/// Unvalidated settings: the text of each value that was set, and its origin. Any other setting has
/// its default.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    given: BTreeMap<&'static str, (String, Source)>,
}

/// Where a value came from.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Source {
    Default,
    File {
        path: PathBuf,
        line: usize,
    },
    Variable,
    Flag,
    /// Detected from the route to the seeds.
    Seeds,
}

/// A setting's value as text, and its origin. List elements are separated by commas.
#[derive(Debug)]
pub(super) struct Value<'a> {
    pub(super) setting: &'static Setting,
    pub(super) text: Cow<'a, str>,
    pub(super) source: Source,
}

impl Settings {
    /// Merges all layers: `flags` override environment variables, which override the file. Without
    /// `file`, `KVORUM_CONFIG` may name one. `variable` looks up an environment variable.
    ///
    /// # Errors
    /// As for [`from_env`](Self::from_env) and [`from_file`](Self::from_file).
    pub fn load(
        flags: Settings,
        file: Option<&Path>,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Settings> {
        let variables = Settings::from_env(&variable)?;
        let file = match (file, variable("KVORUM_CONFIG")) {
            (Some(path), _) => Settings::from_file(path, "flag --config")?,
            (None, Some(path)) => Settings::from_file(Path::new(&path), "variable KVORUM_CONFIG")?,
            (None, None) => Settings::default(),
        };
        Ok(flags.over(variables).over(file))
    }

    /// The settings in `KVORUM_*` environment variables, which `variable` looks up.
    ///
    /// # Errors
    /// A value is not UTF-8.
    pub fn from_env(variable: impl Fn(&str) -> Option<OsString>) -> Result<Settings> {
        let mut settings = Settings::default();
        for setting in &SETTINGS {
            if let Some(value) = variable(&setting.variable()) {
                let text = utf8(setting, &Source::Variable, &value)?;
                settings.insert(setting.key, text, Source::Variable);
            }
        }
        Ok(settings)
    }

    /// Merges two layers; `self` overrides `below`.
    #[must_use]
    pub fn over(self, mut below: Settings) -> Settings {
        below.given.extend(self.given);
        below
    }

    /// Sets a value that the program chose itself.
    ///
    /// # Panics
    /// If no [`Setting`] has this key.
    pub fn set(&mut self, key: &str, text: impl Into<String>) {
        self.insert(key, text, Source::Default);
    }

    /// Returns a setting to its default.
    pub fn unset(&mut self, key: &str) {
        self.given.remove(key);
    }

    /// Sets a value from the occurrences of its command-line flag.
    ///
    /// # Errors
    /// A value is not UTF-8.
    pub fn set_flag(
        &mut self,
        setting: &Setting,
        values: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> Result<()> {
        let values = values.into_iter().map(|value| utf8(setting, &Source::Flag, value.as_ref()));
        let values: Vec<String> = values.collect::<Result<_>>()?;
        self.insert(setting.key, values.join(","), Source::Flag);
        Ok(())
    }

    /// The text of a setting, unless it is left at its default.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.given.get(key).map(|(text, _)| text.as_str())
    }

    /// Where a setting was set, as error messages name it: `flag --name`, `node.toml:3: name`.
    #[must_use]
    pub fn origin(&self, key: &str) -> Option<String> {
        self.given.get(key).map(|(_, source)| source.location(key))
    }

    /// # Panics
    /// If the table has no such setting.
    pub(super) fn insert(&mut self, key: &str, text: impl Into<String>, source: Source) {
        let setting = Setting::find(key).unwrap_or_else(|| panic!("there is no setting {key}"));
        self.given.insert(setting.key, (text.into(), source));
    }

    /// The explicitly set value, if any.
    pub(super) fn given(&self, setting: &'static Setting) -> Option<Value<'_>> {
        let (text, source) = self.given.get(setting.key)?;
        Some(Value { setting, text: text.into(), source: source.clone() })
    }

    /// The effective value: the explicit one, or else the default if there is one.
    pub(super) fn value(&self, setting: &'static Setting) -> Option<Value<'_>> {
        let fallback = || {
            let text = setting.fallback.value()?.into();
            Some(Value { setting, text, source: Source::Default })
        };
        self.given(setting).or_else(fallback)
    }
}

impl Value<'_> {
    /// The error for an invalid value.
    pub(super) fn invalid_value(&self) -> SettingsError {
        invalid!("{}: `{}` is not {}", self.location(), self.text, self.setting.allowed)
    }

    pub(super) fn location(&self) -> String {
        self.source.location(self.setting.key)
    }

    pub(super) fn elements(&self) -> impl Iterator<Item = &str> {
        self.text.split(',').map(str::trim).filter(|element| !element.is_empty())
    }

    /// Formats the value as `key = value`.
    pub(super) fn to_toml(&self) -> String {
        let text = |text: &str| toml::Value::String(text.to_owned());
        let value = match self.setting.kind {
            Kind::Number => {
                self.text.parse().map_or_else(|_| text(&self.text), toml::Value::Integer)
            }
            Kind::Switch => {
                parse_switch(&self.text).map_or_else(|| text(&self.text), toml::Value::Boolean)
            }
            Kind::List => toml::Value::Array(self.elements().map(text).collect()),
            Kind::Text | Kind::TextOrNumber => text(&self.text),
        };
        format!("{} = {value}", self.setting.key)
    }
}

impl Source {
    /// Describes the origin of this key's value, for error messages.
    pub(super) fn location(&self, key: &str) -> String {
        match self {
            Source::Default => format!("default of {key}"),
            Source::File { path, line } => format!("{}:{line}: {key}", path.display()),
            Source::Variable => {
                format!(
                    "variable {}",
                    Setting::find(key).map_or_else(|| key.to_owned(), Setting::variable)
                )
            }
            Source::Flag => format!("flag --{key}"),
            Source::Seeds => format!("{key}, detected from the route to the seeds"),
        }
    }
}

pub(super) fn parse_switch(text: &str) -> Option<bool> {
    match text {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

fn utf8(setting: &Setting, source: &Source, value: &OsStr) -> Result<String> {
    let text = value.to_str().map(ToOwned::to_owned);
    text.ok_or_else(|| {
        invalid!("{}: `{}` is not UTF-8 text", source.location(setting.key), value.display())
    })
}

#[cfg(test)]
mod tests;
