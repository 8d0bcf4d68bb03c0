//! Selects the keyspaces of a restore, and checks the names in its options.

use super::{RestoreError, RestoreOptions};
use crate::{Backup, KeyspaceInfo};

pub(super) fn select<'a>(
    backup: &'a Backup,
    options: &RestoreOptions,
) -> Result<Vec<&'a KeyspaceInfo>, RestoreError> {
    let all = &backup.info().keyspaces;
    match (&options.keyspace, &options.into) {
        (None, None) => Ok(all.iter().collect()),
        (None, Some(_)) => Err(RestoreError::Options("--into needs one keyspace; pass -k".into())),
        (Some(_), Some(into)) if !is_valid_name(into) => Err(RestoreError::Options(format!(
            "`{into}` is not a keyspace name: use 1 to 64 letters, digits, `-`, `_` or `.`, \
             starting with a letter or digit"
        ))),
        (Some(name), _) => match all.iter().find(|it| it.name == *name) {
            Some(source) => Ok(vec![source]),
            None => Err(RestoreError::UnknownKeyspace {
                name: name.clone(),
                available: all.iter().map(|it| it.name.clone()).collect(),
            }),
        },
    }
}

/// An empty name would select `default`, and a dry run would accept any other.
fn is_valid_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it))
}
