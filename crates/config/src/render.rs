//! Renders settings as TOML that [`Settings::from_file`] can read back.

use super::layers::{Settings, Source, Value};
use super::table::{SETTINGS, Setting};

const HEAD: &str = "\
# The effective configuration of a node. The comment after each value gives its origin: flags
# override environment variables, which override the file, which overrides the defaults. You can
# pass this file to `kvnode run --config` unchanged.
";

/// The endings of the settings that hold a secret, or the path of one.
const SECRET_SUFFIXES: [&str; 5] = ["-key", "-key-file", "token", "secret", "password"];

impl Settings {
    /// One line of TOML for each value that was set.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let given = SETTINGS.iter().filter_map(|setting| self.given(setting));
        given.map(|value| value.to_toml() + "\n").collect()
    }

    /// One line for each setting that has a value, with its origin, to be shown to others.
    pub(super) fn to_redacted_toml(&self) -> String {
        let line = |value: Value<'_>| {
            let (key, origin) = (value.setting.key, origin(&value));
            match SECRET_SUFFIXES.iter().any(|suffix| key.ends_with(suffix)) {
                true => format!("{key} = \"<redacted>\"  # {origin}\n"),
                false => format!("{}  # {origin}\n", value.to_toml()),
            }
        };
        SETTINGS.iter().filter_map(|setting| self.value(setting)).map(line).collect()
    }

    /// Every setting as TOML, defaults included, with comments that give its meaning and origin.
    #[must_use]
    pub fn to_annotated_toml(&self) -> String {
        let one = |setting: &'static Setting| {
            let Setting { key, meaning, allowed, fallback, .. } = setting;
            let explained =
                format!("\n# {meaning}. Default: {}. Allowed: {allowed}.\n", fallback.words());
            match self.value(setting) {
                Some(value) => format!("{explained}{}  # {}\n", value.to_toml(), origin(&value)),
                None => format!("{explained}# {key} =  # default: {}\n", fallback.words()),
            }
        };
        std::iter::once(HEAD.to_owned()).chain(SETTINGS.iter().map(one)).collect()
    }
}

fn origin(value: &Value<'_>) -> String {
    match &value.source {
        Source::Default => "default".to_owned(),
        Source::File { path, line } => {
            // A line break in the path would end the comment.
            let escape =
                |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
            format!("file {}:{line}", path.display()).chars().map(escape).collect()
        }
        Source::Variable | Source::Flag => value.location(),
        Source::Seeds => "detected from the route to the seeds".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn debug(settings: &Settings) -> String {
        // The redacted text has the origins, which differ.
        let redacted = String::new();
        format!("{:?}", crate::Config { redacted, ..settings.validate().unwrap() })
    }

    fn fed_back(settings: &Settings) -> Settings {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.toml");
        std::fs::write(&path, settings.to_annotated_toml()).unwrap();
        Settings::from_file(&path, "flag --config").unwrap()
    }

    fn settings(given: &[(&str, &str)]) -> Settings {
        let mut settings = Settings::default();
        given.iter().for_each(|(key, text)| settings.insert(key, *text, Source::Flag));
        settings
    }

    #[test]
    fn annotated_toml_round_trips() {
        let full = settings(&[
            ("name", "n1"),
            ("data-dir", "a \"dir\"\\ with\nall ' of # it"),
            ("listen", "0.0.0.0:0"),
            ("advertise", "db1.example:7400"),
            ("seeds", "10.0.0.1:7401, 10.0.0.2:7401"),
            ("weight", "007"),
            ("replication", "dc1=3,dc2=2"),
            ("max-pair", "20480"),
            ("memory", "1.5GiB"),
            ("log", "info,kvorum_server=debug"),
        ]);
        for settings in [Settings::default(), full] {
            let again = fed_back(&settings);
            assert_eq!(debug(&again), debug(&settings));
            assert_eq!(debug(&fed_back(&again)), debug(&settings));
        }
    }

    #[test]
    fn every_setting_has_a_description_and_an_origin() {
        let mut settings = settings(&[("name", "n1")]);
        settings.insert("engine", "memory", Source::Variable);
        settings.insert("weight", "3", Source::File { path: "a\nb.toml".into(), line: 7 });
        let text = settings.to_annotated_toml();
        for (comment, line) in [
            (
                "# The node's name, unique in the cluster. Default: the host name. Allowed: a word",
                "name = \"n1\"  # flag --name",
            ),
            ("# Storage engine; ", "engine = \"memory\"  # variable KVORUM_ENGINE"),
            ("# Share of the data, relative to other nodes; ", "weight = 3  # file a\\nb.toml:7"),
            ("# Listen address for other nodes; ", "peer-listen = \"127.0.0.1:7401\"  # default"),
            ("# Address advertised to clients. ", "# advertise =  # default: the listen address"),
        ] {
            let lines: Vec<&str> = text.lines().collect();
            let at = lines
                .iter()
                .position(|one| *one == line)
                .unwrap_or_else(|| panic!("{line} is not in {text}"));
            assert!(lines[at - 1].starts_with(comment), "{}", lines[at - 1]);
        }
        assert_eq!(text.matches(" Allowed: ").count(), SETTINGS.len());
    }
}
