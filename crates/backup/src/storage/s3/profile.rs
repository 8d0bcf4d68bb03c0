//! The selected profile of the AWS configuration files, which `object_store` does not read.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::settings::Variables;
use crate::storage::StorageError;

const MAX_FILE_BYTES: u64 = 4 << 20;

/// The selected profile in the credentials file, then in the configuration file.
pub(super) struct Profiles {
    pub(super) name: String,
    pub(super) found: Vec<(PathBuf, Section)>,
    /// Why a file could not be opened. It matters only if keys are looked for there.
    pub(super) unreadable: Option<StorageError>,
    /// The section that the profile's setting `services` names.
    services: Option<Section>,
}

/// The settings under one heading. One that is indented under `s3 =` is named `s3.NAME`.
#[derive(Default)]
pub(super) struct Section(BTreeMap<String, String>);

impl Profiles {
    pub(super) fn read(variable: Variables<'_>) -> Result<Self, StorageError> {
        let chosen = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let name = chosen.clone().unwrap_or_else(|| "default".to_owned());
        let mut profiles = Self { name, found: Vec::new(), unreadable: None, services: None };
        for (setting, file) in
            [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")]
        {
            let in_home = |path: &str| variable("HOME").map(|home| Path::new(&home).join(path));
            let path = variable(setting).unwrap_or_else(|| format!("~/.aws/{file}"));
            let Some(path) =
                path.strip_prefix("~/").map_or_else(|| Some(PathBuf::from(&path)), in_home)
            else {
                continue;
            };
            let error = match kvorum_textfile::read_to_string(&path, MAX_FILE_BYTES) {
                Ok(text) => {
                    profiles.add(path, &text);
                    continue;
                }
                Err(error) => error,
            };
            let explained = StorageError::usage(format!("cannot read {}: {error}", path.display()));
            let is_requested = chosen.is_some() || variable(setting).is_some();
            let kvorum_textfile::Error::Io(error) = error else { return Err(explained) };
            match error.kind() {
                ErrorKind::NotFound | ErrorKind::NotADirectory => {}
                // A hardened service may have no access to its home directory. Any other file must
                // be read, because without its endpoint the requests would go to Amazon.
                ErrorKind::PermissionDenied | ErrorKind::IsADirectory if !is_requested => {
                    profiles.unreadable = Some(explained);
                }
                _ => return Err(explained),
            }
        }
        if chosen.is_some() && profiles.found.is_empty() {
            return Err(StorageError::usage(format!(
                "the AWS profile {:?} does not exist; check AWS_PROFILE, AWS_DEFAULT_PROFILE, \
                 ~/.aws/credentials and ~/.aws/config",
                profiles.name
            )));
        }
        Ok(profiles)
    }

    pub(super) fn get(&self, setting: &str) -> Option<String> {
        self.found.iter().find_map(|(_, profile)| profile.get(setting))
    }

    /// The endpoint that the profile sets for `service`, or else for all services.
    pub(super) fn endpoint(&self, service: &str) -> Result<Option<String>, StorageError> {
        if let Some(name) = self.get("services")
            && self.services.is_none()
        {
            return Err(StorageError::usage(format!(
                "the AWS profile {:?} names the section [services {name}], which does not exist; \
                 add it to ~/.aws/config",
                self.name
            )));
        }
        let setting = format!("{service}.endpoint_url");
        let in_services = self.services.as_ref().and_then(|services| services.get(&setting));
        Ok(in_services.or_else(|| self.get(&setting)).or_else(|| self.get("endpoint_url")))
    }

    fn add(&mut self, file: PathBuf, text: &str) {
        if let Some(profile) = Section::parse(text, "profile", &self.name) {
            self.found.push((file, profile));
        }
        if let Some(name) = self.get("services")
            && let Some(services) = Section::parse(text, "services", &name)
        {
            self.services = Some(services);
        }
    }
}

impl Section {
    pub(super) fn get(&self, setting: &str) -> Option<String> {
        self.0.get(setting).cloned()
    }

    /// Finds the section `[kind name]`. A heading without a kind is that of a profile.
    fn parse(text: &str, kind: &str, name: &str) -> Option<Self> {
        let mut found: Option<Self> = None;
        let mut is_selected = false;
        // A setting without a value, and its indentation.
        let mut group: Option<(String, usize)> = None;
        for line in text.lines() {
            let indent = line.len() - line.trim_start().len();
            let line = without_comment(line).trim();
            if let Some((heading, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']'))
            {
                let heading = heading.trim();
                let (its_kind, its_name) = match heading.split_once(' ') {
                    Some(parts @ ("profile" | "services", _)) => parts,
                    _ => ("profile", heading),
                };
                is_selected = its_kind == kind && its_name.trim().trim_matches(['"', '\'']) == name;
                group = None;
                if is_selected {
                    found.get_or_insert_default();
                }
            } else if is_selected && let Some((key, value)) = line.split_once(['=', ':']) {
                let (mut key, value) = (key.trim().to_ascii_lowercase(), value.trim());
                match &group {
                    Some((parent, outer)) if indent > *outer => key = format!("{parent}.{key}"),
                    _ => group = value.is_empty().then(|| (key.clone(), indent)),
                }
                if !value.is_empty() {
                    found.get_or_insert_default().0.insert(key, value.to_owned());
                }
            }
        }
        found
    }
}

/// `#` and `;` start a comment only after white space, so a secret may contain them.
fn without_comment(line: &str) -> &str {
    let starts_comment = |at: &usize| *at == 0 || line[..*at].ends_with(char::is_whitespace);
    let start = line.match_indices(['#', ';']).map(|(at, _)| at).find(starts_comment);
    &line[..start.unwrap_or(line.len())]
}
