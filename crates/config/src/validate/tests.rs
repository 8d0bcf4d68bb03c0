use super::*;
use crate::layers::Source;
use crate::table::SETTINGS;

fn with(key: &str, text: &str) -> Settings {
    let mut settings = Settings::default();
    settings.insert(key, text, Source::Flag);
    settings
}

fn error_text(key: &str, text: &str) -> String {
    with(key, text).validate().unwrap_err().to_string()
}

#[test]
fn every_default_is_allowed_and_the_table_agrees_with_the_constants() {
    let config = Settings::default().validate().unwrap();
    assert_eq!(config.founding.pair_bytes, crate::DEFAULT_PAIR_BYTES);
    assert_eq!(config.memory, crate::default_memory());
    assert_eq!(config.shards, crate::default_shards());
    let hints = crate::default_hints();
    assert_eq!((config.hint_bytes, config.hint_age), (hints.bytes, hints.max_age));
    assert_eq!(Settings::default().validate().unwrap().gc_grace, Duration::from_secs(600));
    assert_eq!(Settings::default().validate().unwrap().verify, VerifySettings::default());
    assert_eq!(with("verify-rate", "0").validate().unwrap().verify.bytes_per_second, 0);
    let allowed = |key: &str| setting(key).allowed;
    assert!(allowed("weight").ends_with(&format!(" {MAX_WEIGHT}")));
    assert!(allowed("memory").contains(&format!(" {}MiB,", MIN_MEMORY >> 20)));
    assert_eq!(
        (*PAIR_BYTES_RANGE.start(), *PAIR_BYTES_RANGE.end()),
        (1 << 10, 1 << 20),
        "the range in the help for max-pair"
    );
}

#[test]
fn invalid_values_are_rejected_with_the_allowed_values() {
    for (key, wrong) in [
        ("name", &["", "n 1", "n,1", "n=1", "n\n1"][..]),
        ("data-dir", &[""]),
        ("listen", &["", "7400", ":7400", "a:b", "127.0.0.1:65536", "127.0.0.1:+1", "a b:1"]),
        ("peer-listen", &["x"]),
        ("http-listen", &["x"]),
        ("advertise", &["db1"]),
        ("peer-advertise", &["db1:"]),
        ("cluster-key-file", &[""]),
        ("dc", &[""]),
        ("rack", &["a=b"]),
        ("weight", &["-1", "+1", "1001", "1.5", "many", ""]),
        ("engine", &["rocks", "SLED", ""]),
        ("durability", &["sometimes"]),
        ("partitions", &["0", "100", "131072"]),
        ("replication", &["0", "x", "dc1", "dc1=0", "dc1=x", "dc1=1,dc1=2"]),
        ("initial-nodes", &["0", "-1"]),
        ("max-pair", &["1023", "1025KiB", "10 apples", "99999999999GB"]),
        ("memory", &["0", "512", "67108863", "a lot"]),
        ("hint-bytes", &["", "much"]),
        ("gc-grace", &["", "10", "0s", "9s", "366d"]),
        ("verify-rate", &["", "4", "1023", "off"]),
        ("verify-interval", &["", "7", "0s", "366d"]),
        ("hint-age", &["", "3", "long"]),
        ("slow-request", &["", "100", "never"]),
        ("shards", &["0", "257"]),
        ("log", &["inof", "info,loud", "kvorum_server=loud", ""]),
        ("log-format", &["xml"]),
    ] {
        for text in wrong {
            let message = error_text(key, text);
            let advice = message
                .strip_prefix(&format!("flag --{key}: `{text}` is not {}", setting(key).allowed));
            assert!(
                advice.is_some_and(|advice| advice.is_empty() || advice.starts_with("; write ")),
                "{message}"
            );
        }
    }
}

#[test]
fn an_invalid_seed_gets_a_suggestion() {
    let message = error_text("seeds", "a:1,::1:7401");
    assert_eq!(
        message,
        "flag --seeds: `::1:7401` is not HOST:PORT, such as 10.0.0.1:7401; write [::1]:7401"
    );
    assert!(error_text("seeds", "http://db1:7401").ends_with("; write db1:7401"));
    assert!(
        error_text("peer-advertise", "0.0.0.0:7401")
            .contains("specify one at which the node is reachable")
    );
}

#[test]
fn a_wildcard_seed_is_accepted() {
    assert_eq!(
        with("seeds", "0.0.0.0:7401,[::]:1").validate().unwrap().seeds,
        ["0.0.0.0:7401", "[::]:1"]
    );
}

#[test]
fn an_address_to_listen_on_may_have_a_scope() {
    for key in ["listen", "peer-listen", "http-listen"] {
        with(key, "[fe80::1%1]:27500").validate().unwrap();
    }
}

#[test]
fn suggested_ports_are_the_defaults() {
    let defaults =
        ["listen", "peer-listen", "http-listen"].map(|key| setting(key).fallback.value().unwrap());
    assert_eq!(
        defaults,
        [CLIENT_PORT, PEER_PORT, HTTP_PORT].map(|port| format!("127.0.0.1:{port}"))
    );
}

#[test]
fn every_setting_is_parsed() {
    // A value that no setting accepts.
    for Setting { key, placeholder, .. } in &SETTINGS {
        assert!(
            error_text(key, if matches!(*placeholder, "DIR" | "FILE") { "" } else { "=" })
                .starts_with(&format!("flag --{key}: "))
        );
    }
}

#[test]
fn a_wildcard_listen_address_needs_an_advertised_address() {
    let wildcard_warning = error_text("listen", "0.0.0.0:7400");
    assert!(
        wildcard_warning.starts_with("flag --listen: `0.0.0.0:7400` ")
            && wildcard_warning.contains("--advertise HOST:PORT")
    );
    let peers = error_text("peer-listen", "[::]:7401");
    assert!(peers.contains("--peer-advertise HOST:PORT"), "{peers}");
    let mut settings = with("listen", "0.0.0.0:7400");
    settings.insert("advertise", "db1.example:7400", Source::Flag);
    assert_eq!(settings.validate().unwrap().advertise.as_deref(), Some("db1.example:7400"));
}

#[test]
fn an_unresolvable_name_is_reported() {
    // Too long to be sent to a DNS server.
    let host = "x".repeat(300);
    let unknown = error_text("listen", &format!("{host}:7400"));
    assert!(
        unknown.starts_with(&format!("flag --listen: `{host}:7400` cannot be resolved: ")),
        "{unknown}"
    );
}

#[test]
fn a_log_filter_is_a_level_or_a_directive() {
    for text in ["info", "WARN", "off", "info,kvorum_server=debug", "kvorum_node=trace, warn"] {
        assert!(with("log", text).validate().is_ok(), "{text}");
    }
    assert!(with("log-format", "json").validate().unwrap().log_json);
    assert_eq!(with("slow-request", "off").validate().unwrap().slow_request, None);
    let default = Settings::default().validate().unwrap().slow_request;
    assert_eq!(default, Some(Duration::from_millis(500)));
}
