//! The key of a row: one column, or a template of several, such as `{user}/{article}`.

use ::csv::ByteRecord;

use super::header::position;

/// How the key is built from a row's cells.
#[derive(Debug)]
pub(super) struct Key(Vec<Part>);

#[derive(Debug, PartialEq)]
enum Part {
    Text(String),
    Column(usize),
}

/// Why a key cannot be built from a table's columns.
#[derive(Debug, thiserror::Error)]
pub(super) enum BadKey {
    #[error("no column is called `{0}`")]
    NoColumn(String),
    #[error(
        "--key `{0}` is neither a column nor a template such as '{{a}}/{{b}}', in which `{{{{` and \
         `}}}}` stand for braces"
    )]
    Template(String),
}

impl Key {
    pub(super) fn column(column: usize) -> Key {
        Key(vec![Part::Column(column)])
    }

    /// Resolves a column's name or a template against the names of the columns.
    pub(super) fn new(wanted: &str, names: &[String]) -> Result<Key, BadKey> {
        if let Some(column) = position(names, wanted) {
            return Ok(Key::column(column));
        }
        if !wanted.contains(['{', '}']) {
            return Err(BadKey::NoColumn(wanted.into()));
        }
        let bad_template = || BadKey::Template(wanted.into());
        let mut parts = Vec::new();
        let mut rest = wanted;
        while let Some(brace) = rest.find(['{', '}']) {
            parts.push(Part::Text(rest[..brace].into()));
            rest = &rest[brace..];
            if rest.starts_with("{{") || rest.starts_with("}}") {
                parts.push(Part::Text(rest[..1].into()));
                rest = &rest[2..];
                continue;
            }
            let opened = rest.strip_prefix('{').ok_or_else(bad_template)?;
            let (name, after) = opened.split_once('}').ok_or_else(bad_template)?;
            let column = position(names, name).ok_or_else(|| BadKey::NoColumn(name.into()))?;
            parts.push(Part::Column(column));
            rest = after;
        }
        parts.push(Part::Text(rest.into()));
        let key = Key(parts);
        // Without a column, all rows would have the same key.
        if key.columns().next().is_none() {
            return Err(bad_template());
        }
        Ok(key)
    }

    /// The columns that are part of the key.
    pub(super) fn columns(&self) -> impl Iterator<Item = usize> {
        self.0.iter().filter_map(|part| match part {
            Part::Column(column) => Some(*column),
            Part::Text(_) => None,
        })
    }

    pub(super) fn has(&self, column: usize) -> bool {
        self.0.contains(&Part::Column(column))
    }

    /// The key of a row that has all columns; `None` if the key's cells are all empty.
    pub(super) fn of(&self, cells: &ByteRecord) -> Option<Vec<u8>> {
        if self.columns().all(|column| cells[column].is_empty()) {
            return None;
        }
        let mut key = Vec::new();
        for part in &self.0 {
            match part {
                Part::Text(text) => key.extend_from_slice(text.as_bytes()),
                Part::Column(column) => key.extend_from_slice(&cells[*column]),
            }
        }
        Some(key)
    }
}
