//! Compares the chart's schema with the settings and values that `kvnode` takes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::chart::{self, CHART, ROOT, SECURED};
use crate::harness::{binary, finish};

/// The settings that no value of the chart reaches: it has no volume for their files, and Redis
/// clients get the pod's name from `advertise`.
const NOT_IN_THE_CHART: [&str; 9] = [
    "config",
    "peer-tls-ca",
    "peer-tls-cert",
    "peer-tls-key",
    "redis-advertise",
    "redis-cluster-advertise",
    "redis-sentinel-advertise",
    "tls-cert",
    "tls-key",
];

/// The schemas of the chart's values, by name.
fn schemas() -> Value {
    let text = std::fs::read(format!("{ROOT}/{CHART}/values.schema.json")).unwrap();
    serde_json::from_slice::<Value>(&text).unwrap()["properties"].take()
}

/// The help of each of `kvnode`'s settings, on one line.
fn help_by_setting() -> BTreeMap<String, String> {
    let mut kvnode = binary("kvnode");
    kvnode.args(["run", "--help"]);
    let help = String::from_utf8(finish(kvnode).stdout).unwrap();
    let mut settings = BTreeMap::new();
    for entry in help.split("\n      --").skip(1) {
        let words: Vec<&str> = entry.split_whitespace().collect();
        settings.insert(words[0].to_owned(), words[1..].join(" "));
    }
    settings
}

/// The words that a setting's help lists as its values, if it is an enumeration.
fn choices(help: &str) -> Option<BTreeSet<&str>> {
    let (_, rest) = help.split_once(": one of ")?;
    let (list, _) = rest.split_once(" [").unwrap();
    Some(list.split(", ").collect())
}

fn kvnode_takes(flags: &[&str]) -> bool {
    let mut kvnode = binary("kvnode");
    kvnode.arg("config").args(flags);
    finish(kvnode).status.success()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_setting_is_in_the_schema_or_set_by_the_chart() {
    chart::require_tools();
    let set = chart::stateful_set(&format!("{SECURED},memcached.enabled=true"));
    let mut known = BTreeSet::from(NOT_IN_THE_CHART.map(str::to_owned));
    for variable in set["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap() {
        if let Some(name) = variable["name"].as_str().unwrap().strip_prefix("KVORUM_") {
            known.insert(name.to_lowercase().replace('_', "-"));
        }
    }
    known.extend(schemas()["settings"]["properties"].as_object().unwrap().keys().cloned());
    assert_eq!(known, help_by_setting().into_keys().collect());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_settings_have_the_choices_and_bounds_of_kvnode() {
    let schemas = schemas();
    let help = help_by_setting();
    for (setting, schema) in schemas["settings"]["properties"].as_object().unwrap() {
        let flag = format!("--{setting}");
        let listed: Option<BTreeSet<&str>> = schema["enum"]
            .as_array()
            .map(|values| values.iter().map(|value| value.as_str().unwrap()).collect());
        assert_eq!(listed, choices(&help[setting]), "the choices of {setting}");
        for value in listed.unwrap_or_default() {
            assert!(kvnode_takes(&[&flag, value]), "kvnode refuses {flag} {value}");
        }
        for alternative in schema["anyOf"].as_array().into_iter().flatten() {
            if let Some(value) = alternative["const"].as_str() {
                assert!(kvnode_takes(&[&flag, value]), "kvnode refuses {flag} {value}");
            }
        }
        for (bound, step) in [("minimum", -1), ("maximum", 1)] {
            if let Some(limit) = schema[bound].as_i64() {
                let takes = |number: i64| kvnode_takes(&[&format!("{flag}={number}")]);
                assert!(takes(limit) && !takes(limit + step), "the {bound} of {setting}");
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_partitions_and_listen_addresses_are_those_of_kvnode() {
    let schemas = schemas();
    let powers_of_two = (0..20).map(|exponent| 1_u32 << exponent);
    let taken: Vec<u32> =
        powers_of_two.filter(|count| kvnode_takes(&["--partitions", &count.to_string()])).collect();
    assert_eq!(schemas["bootstrap"]["properties"]["partitions"]["enum"], Value::from(taken));

    for host in schemas["listenAddress"]["enum"].as_array().unwrap() {
        let address = format!("{}:7400", host.as_str().unwrap());
        let flags = ["--open", "--listen", &address, "--advertise", "kvorum-0:7400"];
        assert!(kvnode_takes(&flags), "kvnode refuses to listen on {address}");
    }
}
