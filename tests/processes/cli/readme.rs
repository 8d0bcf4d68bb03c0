//! Runs the commands in the README and the user docs with `.ci/readme`, using the binaries that are
//! already built.

use std::path::Path;
use std::process::{Command, Output};

use crate::harness::binaries;

const FOLLOWER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/readme");

/// Runs the commands of these pages (all pages if empty) in `directory`, with a clean environment.
fn follow(directory: &Path, pages: &[&str]) -> Output {
    let mut follower = Command::new("bash");
    follower.arg(FOLLOWER).arg(binaries()).args(pages).current_dir(directory).env_clear();
    follower.env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", directory);
    // `.ci/run` unpacks the libraries of `redis-cli` outside the system's directories.
    follower.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
    follower.output().unwrap()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_wrong_command_in_the_docs_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let follow_text = |text: &str| {
        std::fs::write(directory.path().join("page.md"), text).unwrap();
        follow(directory.path(), &["page.md"])
    };
    let good = "```sh\nprintf 'a %s' \\\n    b   # -> a b\n```\n```console\n$ kvctl frob\n```\n\
                `kvctl --version`\n";
    let followed = follow_text(good);
    assert!(followed.status.success(), "{followed:?}");
    assert_eq!(String::from_utf8_lossy(&followed.stdout).lines().count(), 3, "{followed:?}");
    for bad in [
        "```sh\nkvctl frob\n```\n",
        "```sh\nkvctl get greeting -r most\n```\n",
        "```sh\nkvctl -e 127.0.0.1:1 get greeting # nobody there\n```\n",
        "```sh\nkvstl get greeting\n```\n",
        "```sh\necho a # -> b\n```\n",
        "```sh\nkvnode run --frob\n```\n",
        "```sh\ncargo build --release --bin kvstl\n```\n",
        "Try `kvctl frob`.\n",
    ] {
        assert_eq!(follow_text(bad).status.code(), Some(1), "{bad}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_commands_in_the_docs_work() {
        let directory = tempfile::tempdir().unwrap();
        let Output { status, stdout, stderr } = follow(directory.path(), &[]);
        let (printed, errors) =
            (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
        assert!(status.success(), "{printed}{errors}");
        println!("{}", printed.lines().last().unwrap());
    }
}
