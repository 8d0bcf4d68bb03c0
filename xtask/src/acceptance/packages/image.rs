//! Builds the image from prebuilt programs with buildah, and runs its default command.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::sandbox::{Sandbox, output};
use crate::acceptance::Context;
use crate::cargo;
use crate::process::{Process, Programs, retry};

const NAME: &str = "localhost/kvorum";

pub(super) struct Image<'a> {
    sandbox: &'a Sandbox,
    directory: PathBuf,
    /// The image's entry point, command, health check and so on, in Docker's format.
    pub(super) config: Value,
}

pub(super) fn check<'a>(
    context: &Context<'_>,
    sandbox: &'a Sandbox,
    programs: &Programs,
) -> Result<Image<'a>> {
    let image = Image::build(context, sandbox, programs)?;
    let container = image.create("single")?;
    let root = output(image.buildah().args(["mount", "single"]))?;
    let notices = r#"cd "$1/usr/share/doc"; cat libc6/copyright kvorum/rust* kvorum/third-party"#;
    super::check_notices(&sandbox.shell(notices, &[Path::new(&root)])?)?;
    let run = |words: &[&str]| output(&mut container.command(&[], words));
    let command = [words(&image.config["Entrypoint"])?, words(&image.config["Cmd"])?].concat();
    let health = words(&image.config["Healthcheck"]["Test"])?;
    let health = health.strip_prefix(&["CMD"]).context("the health check needs a shell")?;
    ensure!(run(health).is_err(), "the health check passes without a node");

    let start = || Process::start(&mut container.command(&[], &command), &container.volume);
    let node = start()?;
    retry("the health check to pass", || run(health))?;
    retry("the node to store a key", || run(&["kvctl", "put", "greeting", "hello"]))?;
    retry("the single node to be healthy", || run(&["kvctl", "health"]))?;
    let ready = node.stop_wrapped()?;
    ensure!(ready.contains("client=0.0.0.0:7400"), "the node does not listen on 0.0.0.0: {ready}");
    ensure!(ready.contains("peer=127.0.0.1:7401"), "other machines reach the peer port: {ready}");
    let owners = r#"find "$1" -type f -printf '%U\n' | sort -u"#;
    let owners = sandbox.shell(owners, &[&container.volume])?;
    ensure!(owners == "10001", "the files in the volume belong to {owners:?}");

    let node = start()?;
    let value = retry("the node to serve the key", || run(&["kvctl", "get", "greeting"]))?;
    ensure!(value == "hello", "after a restart the key has the value {value:?}");
    node.stop_wrapped()?;
    println!("image: its default command keeps a key in the volume, as user 10001");
    Ok(image)
}

impl<'a> Image<'a> {
    fn build(context: &Context<'_>, sandbox: &'a Sandbox, programs: &Programs) -> Result<Self> {
        let source = context.directory.join("context");
        fs::create_dir_all(source.join("deploy/docker"))?;
        for file in [".dockerignore", "deploy/docker/Dockerfile", "deploy/docker/single-node.toml"]
        {
            fs::copy(context.root.join(file), source.join(file))?;
        }
        let mut rootfs = Command::new(context.root.join("deploy/docker/rootfs.sh"));
        cargo::run(rootfs.arg(programs.directory()).arg(source.join("deploy/docker/rootfs")))?;

        let mut image = Self { sandbox, directory: context.directory.clone(), config: Value::Null };
        let mut build = image.buildah();
        // The OCI format has no health check.
        build.args(["build", "--isolation=chroot", "--format=docker", "--pull-never"]);
        build.args(["--build-arg=PROGRAMS=prebuilt", "--tag", NAME, "--file"]);
        output(build.arg(source.join("deploy/docker/Dockerfile")).arg(&source))?;
        let json = output(image.buildah().args(["inspect", "--type=image", NAME]))?;
        image.config = serde_json::from_str::<Value>(&json)?["Docker"]["config"].take();
        Ok(image)
    }

    /// Creates a container and its volume. As in Docker, the volume starts as a copy of the image's
    /// directory, with its owner.
    pub(super) fn create(&'a self, name: &str) -> Result<Container<'a>> {
        output(self.buildah().args(["from", "--pull-never", "--name", name, NAME]))?;
        let root = output(self.buildah().args(["mount", name]))?;
        let volume = self.directory.join(name);
        let copy = format!(r#"cp -a "$1{}" "$2""#, self.volume()?);
        self.sandbox.shell(&copy, &[Path::new(&root), &volume])?;
        let mount = format!("--volume={}:{}", volume.display(), self.volume()?);
        Ok(Container { image: self, name: name.to_owned(), volume, mount })
    }

    /// The path at which the image expects its volume.
    pub(super) fn volume(&self) -> Result<&str> {
        let path = self.config["Volumes"].as_object().and_then(|paths| paths.keys().next());
        Ok(path.context("the image declares no volume")?)
    }

    fn buildah(&self) -> Command {
        let mut command = self.sandbox.command("buildah");
        command.args(["--storage-driver=vfs", "--runroot=/run/buildah", "--root=/run/images"]);
        command
    }
}

/// A root directory and a volume. All containers share the sandbox's network.
pub(super) struct Container<'a> {
    image: &'a Image<'a>,
    name: String,
    pub(super) volume: PathBuf,
    mount: String,
}

impl Container<'_> {
    /// A command with the image's user and environment, and more `NAME=VALUE` variables.
    pub(super) fn command(&self, variables: &[String], words: &[&str]) -> Command {
        let mut command = self.image.buildah();
        command.args(["run", "--isolation=chroot", &self.mount]);
        command.args(variables.iter().map(|variable| format!("--env={variable}")));
        command.args([&self.name, "--"]).args(words);
        command
    }
}

/// The strings of a JSON array.
pub(super) fn words(array: &Value) -> Result<Vec<&str>> {
    let words = array.as_array().and_then(|words| words.iter().map(Value::as_str).collect());
    words.with_context(|| format!("expected a list of strings, found {array}"))
}
