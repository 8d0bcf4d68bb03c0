//! The file of contexts: where it is, and how it is changed. `parse.rs` reads its text.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use toml_edit::{Array, DocumentMut, Item, Table, value};

use super::parse::{self, CONTEXTS, CURRENT};
use super::{Context, check_name};
use crate::internal::{self, Align};
use crate::{Exit, Failure};

/// The file size limit, which is enough for thousands of contexts.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The stored contexts, and the name of the current one.
#[derive(Debug, Default)]
pub struct ContextFile {
    pub(super) path: PathBuf,
    /// Keeps the comments and the layout of a file that was edited by hand.
    pub(super) document: DocumentMut,
    /// After an edit by hand, it may name no context.
    pub(super) current: Option<String>,
    pub(super) contexts: BTreeMap<String, Context>,
}

impl ContextFile {
    /// Returns `kvorum/contexts.toml` under `XDG_CONFIG_HOME`, or else under `$HOME/.config`.
    ///
    /// # Errors
    /// If neither variable is an absolute path.
    pub fn location() -> Result<PathBuf, Failure> {
        let directory =
            directory_in("XDG_CONFIG_HOME").or_else(|| Some(directory_in("HOME")?.join(".config")));
        let message = "there is no place for contexts; set HOME or XDG_CONFIG_HOME to a full path";
        let directory = directory.ok_or_else(|| Failure::new(Exit::Usage, message))?;
        Ok(directory.join("kvorum/contexts.toml"))
    }

    /// Reads the file. A missing one has no contexts.
    ///
    /// # Errors
    /// If it is unreadable or invalid. The message names the line, and never quotes a value.
    pub fn read(path: &Path) -> Result<ContextFile, Failure> {
        let text = match kvorum_textfile::read_to_string(path, MAX_FILE_BYTES) {
            Ok(text) => text,
            Err(kvorum_textfile::Error::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                String::new()
            }
            Err(error) => {
                let message = format!("cannot read the contexts in {}: {error}", path.display());
                return Err(Failure::new(Exit::Usage, message));
            }
        };
        parse::parse(path, &text, directory_in("HOME").as_deref())
    }

    /// Reads the file, applies `change`, and replaces the file in one step. Concurrent changes wait
    /// for each other.
    ///
    /// # Errors
    /// Those of [`ContextFile::read`] and of `change`, and if the file cannot be written.
    pub fn update<T>(
        path: &Path,
        change: impl FnOnce(&mut ContextFile) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let unwritable = |error| Failure::writing(&path.display().to_string(), &error);
        let _lock = lock_directory(path).map_err(unwritable)?;
        let mut file = ContextFile::read(path)?;
        let result = change(&mut file)?;
        replace(path, &file.document.to_string()).map_err(unwritable)?;
        Ok(result)
    }

    /// The name of the context that applies unless a command names another.
    #[must_use]
    pub fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    /// The contexts by name.
    #[must_use]
    pub fn contexts(&self) -> &BTreeMap<String, Context> {
        &self.contexts
    }

    /// Adds a context, and does not make it current. Adding the same one again changes nothing.
    ///
    /// # Errors
    /// If the name is invalid, or is that of a context with other settings.
    pub fn add(&mut self, name: &str, context: Context) -> Result<(), Failure> {
        check_name(name).map_err(|message| Failure::new(Exit::Usage, message))?;
        match self.contexts.get(name) {
            Some(existing) if *existing == context => return Ok(()),
            Some(_) => {
                let message = format!(
                    "context `{name}` exists, with other settings; edit {}, or run kvctl context \
                     remove {name} first",
                    self.path.display()
                );
                return Err(Failure::new(Exit::Refused, message));
            }
            None => {}
        }
        let tables = self.document.entry(CONTEXTS).or_insert_with(|| {
            let mut tables = Table::new();
            tables.set_implicit(true);
            Item::Table(tables)
        });
        let tables = tables.as_table_like_mut().expect("the file has been checked");
        tables.insert(name, Item::Table(to_table(&context)));
        self.contexts.insert(name.to_owned(), context);
        Ok(())
    }

    /// Makes a context current, or none.
    ///
    /// # Errors
    /// If there is no such context.
    pub fn set_current(&mut self, name: Option<&str>) -> Result<(), Failure> {
        if let Some(name) = name {
            self.get(name, Exit::Nothing)?;
        }
        // Removing the key would also remove the comments above it.
        let mut item = value(name.unwrap_or_default());
        if let (Some(old), Some(new)) =
            (self.document.get(CURRENT).and_then(Item::as_value), item.as_value_mut())
        {
            *new.decor_mut() = old.decor().clone();
        }
        self.document[CURRENT] = item;
        self.current = name.map(str::to_owned);
        Ok(())
    }

    /// Removes a context. Returns whether it was the current one.
    ///
    /// # Errors
    /// If there is no such context.
    pub fn remove(&mut self, name: &str) -> Result<bool, Failure> {
        self.get(name, Exit::Nothing)?;
        self.contexts.remove(name);
        let tables = self.document[CONTEXTS].as_table_like_mut();
        tables.expect("the file has been checked").remove(name);
        let was_current = self.current() == Some(name);
        if was_current {
            self.set_current(None)?;
        }
        Ok(was_current)
    }

    /// A table with a row for each context.
    #[must_use]
    pub fn table(&self) -> String {
        let columns = ["CURRENT", "NAME", "ENDPOINTS", "KEYSPACE", "SECURITY"];
        let mut table = internal::Table::new(columns.map(|column| (column, Align::Left)));
        for (name, context) in &self.contexts {
            let mark = if self.current() == Some(name) { "*" } else { "" };
            let keyspace = context.keyspace.as_deref().unwrap_or("default");
            let cells = [mark, name, &context.endpoints.join(","), keyspace, &context.security()];
            table.row(cells.map(internal::Cell::from));
        }
        table.render(false)
    }

    /// Returns a context, or fails with `exit`.
    pub(super) fn get(&self, name: &str, exit: Exit) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            let (name, path) = (internal::quoted(name.as_bytes()), self.path.display());
            let message = format!("there is no context {name} in {path}; see kvctl context list");
            Failure::new(exit, message)
        })
    }
}

/// The XDG Base Directory Specification has a relative or empty path ignored.
fn directory_in(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

fn to_table(context: &Context) -> Table {
    let mut table = Table::new();
    table.insert("endpoints", value(Array::from_iter(&context.endpoints)));
    if let Some(keyspace) = &context.keyspace {
        table.insert("keyspace", value(keyspace));
    }
    let mut credentials = context.credentials.clone();
    for (key, is_on) in credentials.switches_mut() {
        if *is_on {
            table.insert(key, value(true));
        }
    }
    for (key, file) in credentials.files_mut() {
        if let Some(path) = file {
            table.insert(key, value(path.to_str().expect("a context's paths are UTF-8")));
        }
    }
    table
}

/// Locks the directory, because the file itself is replaced.
fn lock_directory(path: &Path) -> io::Result<File> {
    let directory = path.parent().expect("the path names a file");
    fs::create_dir_all(directory)?;
    let lock = File::open(directory)?;
    lock.lock()?;
    Ok(lock)
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    // The file may be a link into a repository of settings, and must stay one.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut file = tempfile::NamedTempFile::new_in(path.parent().expect("the path names a file"))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(&path)?;
    Ok(())
}
