use std::error::Error;
use std::os::unix::ffi::OsStringExt;

use super::*;
use crate::Config;

fn config(settings: &Settings) -> Result<Config> {
    settings.validate()
}

/// The error followed by its causes, as `kvnode` prints it.
fn chain(error: &(dyn Error + 'static)) -> String {
    let errors = std::iter::successors(Some(error), |error| (*error).source());
    errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Loads settings as `kvnode run` does, from flags, an environment variable and a `--config` file.
fn gather(line: &[&str], variable: Option<(&str, &str)>, file: Option<&str>) -> Result<Settings> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    let mut named = file.map(|text| {
        std::fs::write(&path, text).unwrap();
        path.as_path()
    });
    let mut flags = Settings::default();
    for pair in line.chunks(2) {
        match Setting::find(&pair[0][2..]) {
            Some(setting) => flags.set_flag(setting, [pair[1]])?,
            None => named = Some(Path::new(pair[1])),
        }
    }
    let variable =
        |name: &str| variable.filter(|(given, _)| *given == name).map(|(_, value)| value.into());
    Settings::load(flags, named, variable)
}

/// The `name` setting in a file with these bytes.
fn name_in(saved: &[u8]) -> Result<String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    std::fs::write(&path, saved).unwrap();
    Ok(source(&Settings::from_file(&path, "flag --config")?, "name").0)
}

/// The error for a file with this content, without the leading file name.
fn error_for_file(file: &str) -> String {
    let error = gather(&[], None, Some(file)).and_then(|settings| config(&settings)).unwrap_err();
    let error = chain(&error);
    assert!(!error.contains('\n'), "{error}");
    error.split_once("node.toml").unwrap_or_else(|| panic!("{error}")).1.to_owned()
}

fn source(settings: &Settings, key: &str) -> (String, Source) {
    let value = settings.value(Setting::find(key).unwrap()).unwrap();
    (value.text.into_owned(), value.source)
}

#[test]
fn precedence_is_flag_then_environment_then_file_then_default() {
    let file = Some("name = 'file'\nweight = 3\nseeds = ['a:1', 'b:2']\ndc = 'file'");
    let settings = gather(&["--name", "flag"], Some(("KVORUM_DC", "variable")), file).unwrap();
    assert_eq!(source(&settings, "name"), ("flag".into(), Source::Flag));
    assert_eq!(source(&settings, "dc"), ("variable".into(), Source::Variable));
    let (weight, place) = source(&settings, "weight");
    assert!(weight == "3" && matches!(place, Source::File { line: 2, .. }), "{place:?}");
    assert_eq!(source(&settings, "rack"), ("rack1".into(), Source::Default));
    let config = config(&settings).unwrap();
    assert_eq!((config.name.as_str(), config.weight, config.seeds.len()), ("flag", 3, 2));
    assert_eq!(config.listen.to_string(), "127.0.0.1:7400");
    // A flag also overrides the environment variable for the same setting.
    let both = gather(&["--dc", "flag"], Some(("KVORUM_DC", "variable")), None).unwrap();
    assert_eq!(source(&both, "dc"), ("flag".into(), Source::Flag));
}

#[test]
fn a_list_is_given_with_commas_or_as_a_list() {
    for settings in [
        gather(&["--seeds", "a:1, b:2"], None, None),
        gather(&[], Some(("KVORUM_SEEDS", "a:1,b:2,")), None),
        gather(&[], None, Some("seeds = ['a:1', \"b:2\"]")),
    ] {
        assert_eq!(config(&settings.unwrap()).unwrap().seeds, ["a:1", "b:2"]);
    }
}

#[test]
fn an_unknown_key_is_rejected_with_its_line_and_the_valid_keys() {
    let error = error_for_file("name = 'n1'\nlissten = '127.0.0.1:1'\n");
    assert!(
        error.starts_with(
            ":2: lissten: there is no such setting; use one of name, data-dir, listen, "
        ),
        "{error}"
    );
    assert!(
        error_for_file("name = 'n1'\n\n[tls]\ncert = 'x'")
            .starts_with(":3: tls: there is no such setting")
    );
    for (file, message) in [("data_dir = 'x'", "data_dir: "), ("Data-Dir = 'x'", "Data-Dir: ")] {
        assert_eq!(
            error_for_file(file),
            format!(":1: {message}there is no such setting; it is written data-dir")
        );
    }
}

#[test]
fn a_wrong_type_is_rejected_with_its_line_and_the_allowed_values() {
    for (file, message) in [
        (
            "weight = 'many'",
            ":1: weight: `'many'` is not a number without quotes (a whole number from 0 to 1000)",
        ),
        (
            "\nlisten = 7400",
            ":2: listen: `7400` is not a quoted string (HOST:PORT, such as 127.0.0.1:7400)",
        ),
        ("engine = true", ":1: engine: `true` is not a quoted string (one of lsm, sled, memory)"),
        (
            "max-pair = 1.5",
            ":1: max-pair: `1.5` is not a quoted string or a number (a size from 1KiB to 1MiB)",
        ),
        ("seeds = 'a:1'", ":1: seeds: `'a:1'` is not a list of quoted strings"),
        ("seeds = ['a:1', 2]", ":1: seeds: `['a:1', 2]` is not a list of quoted strings"),
    ] {
        let error = error_for_file(file);
        assert!(error.starts_with(message), "{error}");
    }
}

#[test]
fn an_invalid_value_is_rejected_with_its_origin_in_each_layer() {
    let error_text =
        |settings: Result<Settings>| config(&settings.unwrap()).unwrap_err().to_string();
    let rest = "`7400` is not HOST:PORT, such as 127.0.0.1:7400";
    let flag = error_text(gather(&["--listen", "7400"], None, None));
    assert_eq!(flag, format!("flag --listen: {rest}"));
    let variable = error_text(gather(&[], Some(("KVORUM_LISTEN", "7400")), None));
    assert_eq!(variable, format!("variable KVORUM_LISTEN: {rest}"));
    assert_eq!(error_for_file("name = 'n1'\n\nlisten = '7400'"), format!(":3: listen: {rest}"));
    assert_eq!(
        error_for_file("weight = 1001"),
        ":1: weight: `1001` is not a whole number from 0 to 1000"
    );
}

#[test]
fn every_toml_integer_syntax_is_accepted() {
    let settings = gather(
        &[],
        None,
        Some("weight = 1_0\npartitions = 0x40\nreplication = 2\nmemory = 134_217_728"),
    );
    let config = config(&settings.unwrap()).unwrap();
    assert_eq!(
        (config.weight, config.founding.replication.factor("dc1"), config.memory),
        (10, 2, 128 << 20)
    );
}

#[test]
fn a_file_is_read_however_an_editor_saves_it() {
    let text = "# caf\u{e9}\nname = 'n1'\nweight = 2\n";
    let utf16 = |to_bytes: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect()
    };
    for saved in [
        text.into(),
        format!("\u{feff}{text}").into_bytes(),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        assert_eq!(name_in(&saved).unwrap(), "n1", "{}", saved.escape_ascii());
    }
    let error = chain(&name_in(b"name = 'n1'\ndc = 'caf\xe9'").unwrap_err());
    assert!(error.contains("line 2 is not valid UTF-8; save the file as UTF-8"), "{error}");
    let error = chain(&name_in(b"PK\x03\x04").unwrap_err());
    assert!(error.contains("ZIP"), "{error}");
}

#[test]
fn missing_quotes_are_diagnosed() {
    for (file, message) in [
        ("name = n1", ":1: name: text needs quotes: name = \"n1\""),
        (
            "\nlisten = 127.0.0.1:7400  # all",
            ":2: listen: text needs quotes: listen = \"127.0.0.1:7400\"",
        ),
        ("memory = 64MiB", ":1: memory: text needs quotes: memory = \"64MiB\""),
        ("name = \u{201c}n1\u{201d}", ":1: name: text needs straight quotes: name = \"n1\""),
        (
            "weight = many",
            ":1: weight: `many` is not a number without quotes (a whole number from 0 to 1000)",
        ),
        (
            "seeds = [a:1, b:2]",
            ":1: seeds: each list element needs quotes: seeds = [\"a:1\", \"b:2\"]",
        ),
        ("name\u{a0}= 'n1'", ":1: there is a no-break space in this line"),
        ("name = 'n1", ":1: this is not TOML: "),
    ] {
        let error = error_for_file(file);
        assert!(error.starts_with(message), "{error}");
    }
}

#[test]
fn file_errors_include_the_origin_of_the_path() {
    let error_text = |line: &[&str], variable: Option<(&str, &str)>| {
        let error = chain(&gather(line, variable, None).unwrap_err());
        assert!(!error.contains('\n'), "{error}");
        error
    };
    let missing = error_text(&["--config", "/nowhere/node.toml"], None);
    assert!(missing.starts_with("cannot read /nowhere/node.toml (flag --config)"), "{missing}");
    assert!(missing.contains("No such file"), "{missing}");
    let directory = error_text(&[], Some(("KVORUM_CONFIG", "/")));
    assert!(directory.starts_with("cannot read / (variable KVORUM_CONFIG)"), "{directory}");
    for (text, message) in [
        ("name = 'n1'\n{\"weight\": 1}", ":2: this is not TOML: "),
        ("dc = 'a'\ndc = 'b'", ":2: this is not TOML: "),
    ] {
        let error = error_for_file(text);
        assert!(error.starts_with(message) && error.len() > message.len(), "{error}");
    }
}

#[test]
fn non_utf8_text_is_reported_with_its_origin() {
    let wrong = || OsString::from_vec(b"n\xff".to_vec());
    let error =
        Settings::from_env(|name| (name == "KVORUM_DC").then(wrong)).unwrap_err().to_string();
    assert!(error.contains("variable KVORUM_DC: ") && error.contains("not UTF-8"), "{error}");
}
