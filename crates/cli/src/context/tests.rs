//! These tests name their files themselves, and so never touch the user's contexts.

use std::path::{Path, PathBuf};

use clap::{Args as _, Command, FromArgMatches as _};

use super::selection::{Outcome, Variables};
use super::*;

const PATH: &str = "/config/kvorum/contexts.toml";
const FILE: &str = r#"# Our clusters.
current = "prod" # Careful!

[contexts.prod]
endpoints = ["db1", "4f2a@db2:7410"]
keyspace = "carts"
tls-ca = "ca.crt"
token-file = "~/prod.token"

# On this machine.
[contexts.dev]
endpoints = "127.0.0.1:7400"
"#;

#[derive(Debug, clap::Args)]
struct Flags {
    #[arg(short, default_value = "127.0.0.1:7400")]
    endpoints: Vec<String>,
    #[arg(short, default_value = "default")]
    keyspace: String,
    #[command(flatten)]
    credentials: CredentialArgs,
}

impl Flags {
    fn parse(line: &str) -> (Flags, Selection) {
        let command = Flags::augment_args(Command::new("kvsweep")).mut_args(|arg| arg.env(None));
        let words = ["kvsweep"].into_iter().chain(line.split_whitespace());
        let matches = add_flag(command).get_matches_from(words);
        let selection = Selection::new(flag_values(&matches), &matches).unwrap();
        (Flags::from_arg_matches(&matches).unwrap(), selection)
    }

    fn connection(&mut self) -> Connection<'_> {
        let Flags { endpoints, keyspace, credentials } = self;
        Connection { endpoints, keyspace, credentials }
    }
}

fn message(failure: Failure) -> String {
    let Failure::Said(_, message) = failure else { panic!("{failure:?}") };
    message
}

fn parse(text: &str) -> Result<ContextFile, String> {
    parse::parse(Path::new(PATH), text, Some(Path::new("/home/ada"))).map_err(message)
}

fn resolve(line: &str, variables: &Variables) -> (Flags, Outcome) {
    let (mut flags, selection) = Flags::parse(line);
    let outcome = selection.resolve(&parse(FILE).unwrap(), variables, flags.connection());
    (flags, outcome.unwrap())
}

fn context(line: &str) -> Result<Context, String> {
    let (mut flags, selection) = Flags::parse(line);
    selection.to_context(&flags.connection()).map_err(message)
}

#[test]
fn the_current_context_supplies_what_no_flag_gives() {
    let (flags, outcome) = resolve("", &Variables::default());
    assert_eq!(outcome, Outcome::Used("prod".into()));
    assert_eq!(flags.endpoints, ["db1:7400", "4f2a@db2:7410"]);
    assert_eq!(flags.keyspace, "carts");
    assert_eq!(flags.credentials.tls_ca, Some("/config/kvorum/ca.crt".into()));
    assert_eq!(flags.credentials.token_file, Some("/home/ada/prod.token".into()));

    let (flags, outcome) = resolve("-e db2:7410 -k default --tls-ca own", &Variables::default());
    assert_eq!(outcome, Outcome::Used("prod".into()));
    assert_eq!(flags.endpoints, ["4f2a@db2:7410"]);
    assert_eq!(flags.keyspace, "default");
    assert_eq!(flags.credentials.tls_ca, Some("own".into()));
    assert!(flags.credentials.token_file.is_some());
}

#[test]
fn the_flag_wins_over_the_variable_and_that_over_the_current_context() {
    let dev = Variables { context: Some("dev".into()), has_token: false };
    assert_eq!(resolve("", &dev).1, Outcome::Used("dev".into()));
    assert_eq!(resolve("--context prod", &dev).1, Outcome::Used("prod".into()));
}

#[test]
fn another_endpoint_gets_the_token_only_if_the_context_is_named() {
    let (flags, outcome) = resolve("-e db1:7400 -e other:7400", &Variables::default());
    assert_eq!(outcome, Outcome::Skipped("prod".into()));
    assert_eq!(flags.credentials, CredentialArgs::default());
    assert_eq!(flags.keyspace, "default");

    let (flags, outcome) = resolve("-e other:7400 --context prod", &Variables::default());
    assert_eq!(outcome, Outcome::OtherEndpoints("prod".into()));
    assert_eq!(flags.endpoints, ["other:7400"]);
    assert!(flags.credentials.token_file.is_some());
}

#[test]
fn any_given_identity_replaces_the_stored_token() {
    let with_token = Variables { context: None, has_token: true };
    assert_eq!(resolve("", &with_token).0.credentials.token_file, None);
    for flag in ["--cluster-key-file key", "--tls-client-cert cert"] {
        assert_eq!(resolve(flag, &Variables::default()).0.credentials.token_file, None, "{flag}");
    }
}

#[test]
fn a_missing_context_is_an_error_and_not_the_local_node() {
    for (line, text) in [("--context stage", FILE), ("", "current = 'stage'")] {
        let (mut flags, selection) = Flags::parse(line);
        let file = parse(text).unwrap();
        let outcome = selection.resolve(&file, &Variables::default(), flags.connection());
        assert!(message(outcome.unwrap_err()).contains("there is no context `stage`"));
    }
}

#[test]
fn the_file_is_read_as_people_save_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("contexts.toml");
    let read = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        let file = ContextFile::read(&path).unwrap();
        (file.current, file.contexts)
    };
    let expected = read(FILE.as_bytes());
    assert_eq!(expected.1.len(), 2);
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.as_bytes(), &utf16, FILE.replace('\n', "\r").as_bytes()] {
        assert_eq!(read(saved), expected);
    }
}

#[test]
fn a_mistake_is_named_with_its_line_and_without_its_value() {
    let token = kvorum_auth::Token::from_random([7; 32]);
    let secret = token.expose();
    for (line, expected) in [
        (format!("token = '{secret}'"), "a context stores no secret"),
        (format!("token-file = '{secret}'"), "not the secret itself"),
        (format!("token-file = {secret}"), "this is not TOML"),
        (format!("{secret} = 1"), "there is no such setting"),
        ("tls_ca = 'ca.crt'".into(), "a context has endpoints, keyspace, tls, tls-ca"),
        ("tls = 'yes'".into(), "true or false"),
        ("keyspace = 7".into(), "text in quotes"),
        ("keyspace = “carts”".into(), "curly quotes"),
        ("keyspace\u{a0}= 'carts'".into(), "no-break space"),
        ("current = 'a'".into(), "belongs above"),
        ("[contexts.b]".into(), "lacks `endpoints"),
        ("[contexts.B]".into(), "lower-case"),
        ("[b]".into(), "[contexts.NAME]"),
    ] {
        let said = parse(&format!("[contexts.a]\nendpoints = ['db1']\n{line}\n")).unwrap_err();
        assert!(said.starts_with(&format!("{PATH}:3: ")), "{said}");
        assert!(said.contains(expected) && !said.contains(secret), "{said}");
    }
}

#[test]
fn a_new_context_has_full_paths_and_no_secret() {
    let token = kvorum_auth::Token::from_random([7; 32]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, token.expose()).unwrap();
    let to_root: PathBuf = std::env::current_dir().unwrap().iter().skip(1).map(|_| "..").collect();
    let relative = to_root.join(file.strip_prefix("/").unwrap());
    let added = context(&format!("-e db1:7400 --token-file {}", relative.display())).unwrap();
    let stored = added.credentials.token_file.unwrap();
    assert!(stored.is_absolute() && stored.canonicalize().unwrap() == file.canonicalize().unwrap());

    for (line, expected) in [
        (format!("-e db1:7400 --token-file {}", token.expose()), "not the secret itself"),
        ("-e ada:hunter2@db1:7400".into(), "only the id of a single cluster"),
        ("-e 7400".into(), "HOST:PORT"),
        ("-k carts".into(), "add -e"),
    ] {
        let said = context(&line).unwrap_err();
        assert!(said.contains(expected) && !said.contains("hunter2"), "{said}");
    }
}

#[test]
fn a_change_keeps_the_comments_and_a_link() {
    let directory = tempfile::tempdir().unwrap();
    let (real, link) = (directory.path().join("real"), directory.path().join("contexts.toml"));
    std::fs::write(&real, FILE).unwrap();
    std::os::unix::fs::symlink(&real, &link).unwrap();
    let stage = context("-e stage:7400 -k carts --token-without-tls").unwrap();
    ContextFile::update(&link, |file| {
        file.add("stage", stage.clone())?;
        file.add("stage", stage.clone())?;
        file.set_current(Some("stage"))?;
        file.remove("prod")
    })
    .unwrap();

    let text = std::fs::read_to_string(&real).unwrap();
    for kept in ["# Our clusters.", "current = \"stage\" # Careful!", "# On this machine."] {
        assert!(text.contains(kept), "{text}");
    }
    let file = ContextFile::read(&link).unwrap();
    assert_eq!(Vec::from_iter(file.contexts.keys()), ["dev", "stage"]);
    assert_eq!(file.contexts["stage"], stage);

    let clash = ContextFile::update(&link, |file| file.add("dev", stage));
    assert!(message(clash.unwrap_err()).contains("exists, with other settings"));
    assert!(ContextFile::update(&link, |file| file.remove("stage")).unwrap());
    assert_eq!(ContextFile::read(&link).unwrap().current(), None);
}

#[test]
fn concurrent_changes_are_all_kept() {
    let directory = tempfile::tempdir().unwrap();
    let path = &directory.path().join("kvorum/contexts.toml");
    std::thread::scope(|scope| {
        for number in 0..8 {
            let added = context("-e db1:7400").unwrap();
            let add = move |file: &mut ContextFile| file.add(&format!("c{number}"), added);
            scope.spawn(move || ContextFile::update(path, add).unwrap());
        }
    });
    assert_eq!(ContextFile::read(path).unwrap().contexts.len(), 8);
}
