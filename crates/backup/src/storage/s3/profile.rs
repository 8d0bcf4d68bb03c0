//! One profile of the AWS configuration files, which `object_store` does not read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

use crate::storage::StorageError;

const MAX_FILE_BYTES: u64 = 4 << 20;

/// The settings of a profile. One that is indented under `s3 =` is named `s3.NAME`.
#[derive(Default)]
pub(super) struct Profile(BTreeMap<String, String>);

impl Profile {
    /// `None` if the file or the profile does not exist.
    pub(super) fn read(file: &Path, name: &str) -> Result<Option<Self>, StorageError> {
        let mut bytes = Vec::new();
        match File::open(file).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)) {
            Ok(_) => Ok(Self::parse(&String::from_utf8_lossy(&bytes), name)),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            Err(error) => {
                Err(StorageError::usage(format!("cannot read {}: {error}", file.display())))
            }
        }
    }

    pub(super) fn get(&self, setting: &str) -> Option<String> {
        self.0.get(setting).cloned()
    }

    fn parse(text: &str, name: &str) -> Option<Self> {
        let mut profile: Option<Self> = None;
        let mut is_selected = false;
        // A setting without a value, and its indentation.
        let mut group: Option<(String, usize)> = None;
        for line in text.trim_start_matches('\u{feff}').lines() {
            let indent = line.len() - line.trim_start().len();
            let line = without_comment(line).trim();
            if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']'))
            {
                let section = section.trim();
                let section = section.strip_prefix("profile ").unwrap_or(section);
                is_selected = section.trim().trim_matches(['"', '\'']) == name;
                group = None;
                if is_selected {
                    profile.get_or_insert_default();
                }
            } else if is_selected && let Some((key, value)) = line.split_once(['=', ':']) {
                let (mut key, value) = (key.trim().to_ascii_lowercase(), value.trim());
                match &group {
                    Some((parent, outer)) if indent > *outer => key = format!("{parent}.{key}"),
                    _ => group = value.is_empty().then(|| (key.clone(), indent)),
                }
                if !value.is_empty() {
                    profile.get_or_insert_default().0.insert(key, value.to_owned());
                }
            }
        }
        profile
    }
}

/// `#` and `;` start a comment only after white space, so a secret may contain them.
fn without_comment(line: &str) -> &str {
    let starts_comment = |at: &usize| *at == 0 || line[..*at].ends_with(char::is_whitespace);
    let start = line.match_indices(['#', ';']).map(|(at, _)| at).find(starts_comment);
    &line[..start.unwrap_or(line.len())]
}
