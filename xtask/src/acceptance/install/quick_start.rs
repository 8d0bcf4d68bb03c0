//! Runs the README's quick start through `.ci/readme`, on free ports.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::process::{self, Programs};
use crate::{cargo, cluster};

/// The README's ports start here: ten for each of its four nodes.
const BASE_PORT: u16 = 7400;
const PORT_COUNT: u16 = 40;
/// The quick start does not use `kvbench`.
const BENCHMARK: &str = "```sh\nkvbench run --records 100 --clients 2 --duration 2s\n```\n";

/// Fails before the long builds, instead of after them.
pub(super) fn require_tools() -> Result<()> {
    cargo::output(process::command(Path::new("redis-cli")).arg("--version"))
        .context("the quick start needs redis-cli; install it")?;
    Ok(())
}

/// Leaves the cluster's data and logs in `directory`.
pub(super) fn run(root: &Path, programs: &Programs, directory: &Path) -> Result<()> {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let base = (cluster::PORTS.step_by(PORT_COUNT.into()))
        .find(|&base| (base..base + PORT_COUNT).all(is_free))
        .with_context(|| format!("{:?} has no {PORT_COUNT} free ports in a row", cluster::PORTS))?;
    let page = on_ports(&fs::read_to_string(root.join("README.md"))?, base)?;
    fs::write(directory.join("quick-start.md"), page + BENCHMARK)?;
    let mut command = process::command(Path::new("bash"));
    command.arg(root.join(".ci/readme")).arg(programs.directory()).arg("quick-start.md");
    cargo::run(command.current_dir(directory).env("KVORUM_ENDPOINT", format!("127.0.0.1:{base}")))
}

/// The quick start of `readme`, for a cluster whose ports start at `base`.
fn on_ports(readme: &str, base: u16) -> Result<String> {
    let section = readme.split("\n## ").find_map(|section| section.strip_prefix("Quick start\n"));
    let section = section.context("the README has no section `Quick start`")?;
    let mut page = String::new();
    for part in section.split_inclusive(|it: char| !it.is_ascii_digit()) {
        let digits = part.trim_end_matches(|it: char| !it.is_ascii_digit());
        match digits.parse::<u16>().ok().and_then(|port| port.checked_sub(BASE_PORT)) {
            Some(offset) if offset < PORT_COUNT => {
                page += &format!("{}{}", base + offset, &part[digits.len()..]);
            }
            _ => page += part,
        }
    }
    ensure!(page.contains("kvnode dev\n"), "no line of the quick start ends with `kvnode dev`");
    Ok(page.replace("kvnode dev\n", &format!("kvnode dev --base-port {base}\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_the_quick_start_move_and_other_numbers_stay() {
        let readme = "# K\n## Quick start\nkvnode dev\nkvnode dev --add\n\
                      kvctl -e 127.0.0.1:7420 put 17400 7440 # 7403\n## Next\nkvctl status\n";
        assert_eq!(
            on_ports(readme, 30_000).unwrap(),
            "kvnode dev --base-port 30000\nkvnode dev --add\n\
             kvctl -e 127.0.0.1:30020 put 17400 7440 # 30003"
        );
    }

    #[test]
    fn a_quick_start_that_would_use_the_default_ports_is_refused() {
        assert!(on_ports("\n## Quick start\nkvnode dev --nodes 3\n", 30_000).is_err());
    }
}
