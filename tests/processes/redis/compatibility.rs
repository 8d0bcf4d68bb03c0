//! Runs the cases of a public Redis compatibility suite against a node.
//!
//! The suite is a JSON list of commands and their replies, which is not part of this project.
//! `KVORUM_TEST_REDIS_SUITE` names its file, `cts.json`.

use bytes::Bytes;
use kvorum_redis::{Command, Route};
use serde_json::Value as Json;

use super::harness::{Raw, RedisServer, Value, start, start_keyed};

/// Commands on an empty server, and their replies in RESP2.
struct Case {
    name: String,
    steps: Vec<(Vec<Bytes>, Json)>,
    is_unordered: bool,
}

/// What a case needs, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Supported,
    Journal,
    UnsupportedCommand,
}

impl Case {
    /// Reads a case, if it applies to a standalone Redis 7.2.
    fn parse(case: &Json) -> Option<Self> {
        let text = |json: &Json| json.as_str().unwrap().to_owned();
        let since: Vec<u32> =
            text(&case["since"]).split('.').map(|it| it.parse().unwrap()).collect();
        if since[..2] > [7, 2][..] || case["tags"] == "cluster" || case["skipped"] == true {
            return None;
        }
        let is_binary = case["command_binary"] == true;
        let split = |line| {
            let line = text(line);
            let words = line.split('"').enumerate().flat_map(|(index, part)| {
                if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() }
            });
            words
                .map(|word| if is_binary { unescaped(word) } else { word.to_owned().into() })
                .collect()
        };
        let commands = case["command"].as_array().unwrap().iter().map(split);
        Some(Self {
            name: text(&case["name"]),
            steps: commands.zip(case["result"].as_array().unwrap().clone()).collect(),
            is_unordered: case["sort_result"] == true,
        })
    }

    fn need(&self) -> Need {
        let need = |args: &[Bytes]| {
            let command = Command::resolve(args).unwrap();
            if command.unsupported().is_some() {
                Need::UnsupportedCommand
            } else if matches!(command.route(args), Route::Refused(_)) {
                Need::Journal
            } else {
                Need::Supported
            }
        };
        self.steps.iter().map(|(args, _)| need(args)).max().unwrap()
    }

    /// Describes the first reply that differs.
    fn failure(&self, address: &str) -> Option<String> {
        let mut connection = Raw::connect(address);
        assert_eq!(connection.run("FLUSHALL"), Value::ok());
        self.steps.iter().find_map(|(args, expected)| {
            let reply = to_json(&connection.call(args));
            let is_equal = match self.is_unordered {
                true => sorted(&reply) == sorted(expected),
                false => reply == *expected,
            };
            (!is_equal).then(|| format!("{}: {args:?} gave {reply}, not {expected}", self.name))
        })
    }
}

/// Decodes the escapes that the suite's payloads have: `\a`, and `\x` with two digits.
fn unescaped(word: &str) -> Bytes {
    let word = word.replace("\\a", "\\x07");
    let mut parts = word.split("\\x");
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    bytes.into()
}

fn to_json(value: &Value) -> Json {
    match value {
        Value::Integer(number) => (*number).into(),
        Value::Status(text) => text.as_str().into(),
        Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into(),
        Value::Array(items) => items.iter().map(to_json).collect(),
        Value::NullBulk | Value::NullArray => Json::Null,
        other => format!("{other:?}").into(),
    }
}

fn sorted(json: &Json) -> Json {
    let Json::Array(items) = json else { return json.clone() };
    let mut items: Vec<_> = items.iter().map(sorted).collect();
    items.sort_by_key(Json::to_string);
    items.into()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_case_with_supported_commands_passes() {
    let path = std::env::var_os("KVORUM_TEST_REDIS_SUITE")
        .expect("KVORUM_TEST_REDIS_SUITE should name the suite's file, cts.json");
    let suite: Vec<Json> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let cases: Vec<_> = suite.iter().filter_map(Case::parse).collect();
    let with = |need| cases.iter().filter(move |case| case.need() == need);
    let failures = |need, address: &str| -> Vec<_> {
        with(need).filter_map(|case| case.failure(address)).collect()
    };
    let real = RedisServer::start();
    let failed = failures(Need::Supported, &real.address);
    assert!(failed.is_empty(), "Redis itself fails:\n{}", failed.join("\n"));

    let cluster = start_keyed(1, &[]);
    let address = &cluster.node("n1").redis;
    let failed = failures(Need::Supported, address);
    let passed = with(Need::Supported).count() - failed.len();
    let refused = failures(Need::Journal, address);
    println!(
        "{passed} of {} cases pass; {} use an unsupported command; {} need a journal:\n{}",
        cases.len(),
        with(Need::UnsupportedCommand).count(),
        refused.len(),
        refused.join("\n")
    );
    assert!(failed.is_empty(), "{} cases fail:\n{}", failed.len(), failed.join("\n"));
    assert!(refused.iter().all(|failure| failure.contains("is not supported")));
    assert!(passed >= 180, "only {passed} cases use nothing but supported commands");

    let cluster = start(1, &["--redis-placement", "single"]);
    let address = &cluster.node("n1").redis;
    let failed = [Need::Supported, Need::Journal].map(|need| failures(need, address)).concat();
    assert!(failed.is_empty(), "these fail with a journal:\n{}", failed.join("\n"));
}
