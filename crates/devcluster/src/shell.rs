//! Commands and paths in the form that the user can type. The programs may not be on the `PATH`,
//! for example under `cargo run`.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// The shell command that runs `program`, such as `kvctl`, from the current directory: its name if
/// it is on the `PATH`, else its path next to this executable, else a `cargo run` command.
pub fn shell_command(program: &str) -> String {
    let environment = Environment {
        path: std::env::var_os("PATH").unwrap_or_default(),
        here: std::env::current_dir().unwrap_or_default(),
        this: std::env::current_exe().unwrap_or_default(),
        by_cargo: std::env::var_os("CARGO").is_some(),
    };
    environment.call(program)
}

/// Quotes a path for the shell, if necessary.
pub(crate) fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+,=:@%".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text
    } else {
        format!("'{}'", text.replace('\'', "'\\''"))
    }
}

struct Environment {
    path: std::ffi::OsString,
    here: PathBuf,
    this: PathBuf,
    /// Started by `cargo run`.
    by_cargo: bool,
}

impl Environment {
    fn call(&self, program: &str) -> String {
        let directory = self.this.parent().unwrap_or(Path::new(""));
        let sibling = directory.join(program);
        let is_on_path = std::env::split_paths(&self.path).any(|dir| dir.join(program).is_file());
        if is_on_path {
            program.to_owned()
        } else if sibling.is_file() {
            // Prefer the shorter relative path. It needs a slash, or the shell would search `PATH`.
            match sibling.strip_prefix(&self.here) {
                Ok(below) if below.components().count() > 1 => quoted(below),
                Ok(below) => quoted(&Path::new(".").join(below)),
                Err(_) => quoted(&sibling),
            }
        } else if self.by_cargo {
            // The program is not built yet, and `cargo run` will build it.
            let release = if directory.file_name() == Some(OsStr::new("release")) {
                "--release "
            } else {
                ""
            };
            format!("cargo run {release}--bin {program} --")
        } else {
            program.to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_depends_on_where_the_program_is() {
        let dir = tempfile::tempdir().unwrap();
        let (here, built) = (dir.path().join("project"), dir.path().join("project/target/release"));
        std::fs::create_dir_all(&built).unwrap();
        std::fs::write(built.join("kvnode"), "").unwrap();
        let this = built.join("kvnode");
        let mut it = Environment { path: "/nowhere".into(), here, this, by_cargo: true };
        assert_eq!(it.call("kvnode"), "target/release/kvnode");
        assert_eq!(
            it.call("kvctl"),
            "cargo run --release --bin kvctl --",
            "kvctl is not built yet"
        );
        it.by_cargo = false;
        assert_eq!(it.call("kvctl"), "kvctl", "falls back to the bare name");
        it.here = built.clone();
        assert_eq!(it.call("kvnode"), "./kvnode");
        it.here = "/elsewhere".into();
        assert_eq!(it.call("kvnode"), built.join("kvnode").display().to_string());
        it.path = std::env::join_paths([Path::new("/nowhere"), &built]).unwrap();
        assert_eq!(it.call("kvnode"), "kvnode");
    }

    #[test]
    fn a_path_is_quoted_where_a_shell_needs_it() {
        assert_eq!(quoted(Path::new("./kvorum-dev/n1.toml")), "./kvorum-dev/n1.toml");
        assert_eq!(quoted(Path::new("my data/it's.toml")), r"'my data/it'\''s.toml'");
    }
}
