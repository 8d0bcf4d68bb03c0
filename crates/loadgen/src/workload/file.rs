//! Parses workload files.

use kvorum_cli::duration;
use serde::Deserialize;

use super::{Operation, Workload};
use crate::workload::{Distribution, Skew};

/// The schema of a workload file. Shares are in percent.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    read: u8,
    #[serde(default)]
    update: u8,
    #[serde(default)]
    insert: u8,
    #[serde(default)]
    scan: u8,
    #[serde(default)]
    modify: u8,
    #[serde(default)]
    delete: u8,
    #[serde(default)]
    cas: u8,
    #[serde(default)]
    incr: u8,
    #[serde(default)]
    distribution: Distribution,
    skew: Option<f64>,
    longest_scan: Option<u64>,
    value_size: Option<String>,
    ttl: Option<String>,
}

pub(super) fn parse(name: &str, content: &str) -> Result<Workload, String> {
    let file: File = toml::from_str(content).map_err(|error| {
        let line = error.span().map_or(1, |span| content[..span.start].matches('\n').count() + 1);
        format!("line {line}: {}", error.message())
    })?;
    // In the order of `Operation`'s discriminants. The last three cannot be mixed.
    let File { read, update, insert, scan, modify, delete, cas, incr, .. } = file;
    let mix = [read, update, insert, scan, modify, delete, cas, incr, 0, 0, 0];
    let sum: u32 = mix.iter().map(|share| u32::from(*share)).sum();
    if sum != 100 {
        let names = Operation::ALL.map(Operation::name)[..Operation::Transact as usize].join(", ");
        return Err(format!("the shares of {names} add up to {sum} percent, not to 100"));
    }
    let value_size = file.value_size.map(|size| size.parse()).transpose();
    let ttl = file.ttl.map(|ttl| duration::parse_positive(&ttl)).transpose();
    let skew = file.skew.map_or(Ok(Skew::default()), Skew::new);
    Ok(Workload {
        name: name.to_owned(),
        mix,
        distribution: file.distribution,
        skew: skew.map_err(|error| format!("skew: {error}"))?,
        longest_scan: file.longest_scan.unwrap_or(100).max(1),
        newest: None,
        value_size: value_size.map_err(|error: crate::Error| format!("value_size: {error}"))?,
        ttl: ttl.map_err(|error| format!("ttl: {error}"))?,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_workload_file_is_parsed() {
        let content = "
            # Sessions: read often, renewed, and ended by some.
            read = 80
            update = 10
            cas = 3
            incr = 2
            insert = 4
            delete = 1
            distribution = \"latest\"
            skew = 0.8
            value_size = \"200..2KiB\"
            ttl = \"30m\"
        ";
        let workload = parse("sessions", content).unwrap();
        assert_eq!((&workload.name[..], workload.distribution), ("sessions", Distribution::Latest));
        assert_eq!(workload.mix, [80, 10, 4, 0, 0, 1, 3, 2, 0, 0, 0]);
        assert_eq!(workload.skew, Skew::new(0.8).unwrap());
        assert_eq!(workload.value_size.unwrap().to_string(), "200 to 2048 B");
        assert_eq!(workload.ttl, Some(Duration::from_secs(1800)));
    }

    #[test]
    fn errors_name_the_line_or_field() {
        for (content, expected) in [
            ("read = 50", "add up to 50 percent"),
            ("read = 100\nwrite = 3", "line 2: unknown field `write`"),
            ("read = 100\nttl = \"soon\"", "ttl: expected a duration such as"),
            ("read = 100\nvalue_size = \"9..1\"", "value_size: the shorter"),
            ("read = 100\nskew = 1.0", "skew: expected"),
            ("read = 300", "line 1: "),
        ] {
            let error = parse("x", content).unwrap_err();
            assert!(error.contains(expected), "{content}: {error}");
        }
    }
}
