//! Finds the programs of all stores, and checks that they can run the selected rows.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use xtask::process::{output, text};

use super::TargetsArgs;
use super::plan::Build;
use super::rows::{Operation, Row, Store};
use crate::cluster::Programs;
use crate::processes::is_installed;

/// The programs of all stores.
#[derive(Debug)]
pub(super) struct Tools {
    current: Programs,
    before: Option<Programs>,
    pub(super) valkey_server: PathBuf,
    pub(super) valkey_benchmark: PathBuf,
    pub(super) etcd: PathBuf,
}

impl Tools {
    /// Fails if a program that `rows` need is missing.
    pub(super) fn find(args: &TargetsArgs, rows: &[Row]) -> Result<Tools> {
        let valkey = args.valkey.clone().unwrap_or_default();
        let etcd = args.etcd.clone().unwrap_or_else(|| "etcd".into());
        let tools = Tools {
            current: Programs::find(args.programs.as_deref())?,
            before: args.before.as_deref().map(|it| Programs::find(Some(it))).transpose()?,
            valkey_server: valkey.join("valkey-server"),
            valkey_benchmark: valkey.join("valkey-benchmark"),
            etcd: if args.etcd.is_some() && etcd.is_dir() { etcd.join("etcd") } else { etcd },
        };
        let needs = |store: fn(Store) -> bool| rows.iter().any(|row| store(row.reference.store));
        ensure!(
            !needs(|store| store.is_valkey() || store == Store::Collections)
                || is_installed(&tools.valkey_server)
                    && help_mentions(&mut Command::new(&tools.valkey_benchmark), "--duration"),
            "{} and {} are missing or too old: install Valkey 9.1 or later (`micromamba create -p \
             DIR -c conda-forge valkey-server`) and pass `--valkey DIR/bin`, or leave out its rows \
             with `--skip valkey,redis,single,trees`",
            tools.valkey_server.display(),
            tools.valkey_benchmark.display()
        );
        ensure!(
            !needs(|store| store == Store::Etcd) || is_installed(&tools.etcd),
            "cannot run {}: install etcd (`apt install etcd-server`, or `micromamba create -p DIR \
             -c conda-forge etcd`) and pass `--etcd PATH`, or leave out its rows with `--skip \
             cas-etcd,txn-etcd,watch-etcd`",
            tools.etcd.display()
        );
        if rows.iter().any(|row| row.subject.operation == Operation::BullMq) {
            output(Command::new("node").args(["-e", "require('bullmq')"])).context(
                "cannot load BullMQ: run `npm install --prefix DIR bullmq ioredis` and set \
                 NODE_PATH to DIR/node_modules, or pass `--skip bullmq`",
            )?;
        }
        if let Some(row) = rows.iter().find(|it| !tools.supports(Build::Current, it.subject.store))
        {
            let (kvnode, group) = (tools.current.kvnode.display(), row.group);
            bail!("{kvnode} is too old for the group {group}; pass `--skip {group}`");
        }
        Ok(tools)
    }

    /// Whether `build` exists, and has the features that `store` needs.
    pub(super) fn supports(&self, build: Build, store: Store) -> bool {
        self.programs(build).is_ok_and(|Programs { kvnode, kvbench, .. }| match store {
            Store::RedisPort => help_mentions(Command::new(kvnode).arg("run"), "--redis-listen"),
            Store::RedisSingle | Store::Collections => {
                help_mentions(Command::new(kvnode).arg("run"), "--redis-placement")
            }
            Store::Strong => help_mentions(Command::new(kvbench).arg("run"), "compare-and-set"),
            Store::Journal => help_mentions(Command::new(kvbench).arg("run"), "--watchers"),
            _ => true,
        })
    }

    pub(super) fn programs(&self, build: Build) -> Result<&Programs> {
        match build {
            Build::Current => Ok(&self.current),
            Build::Before => self.before.as_ref().context("--before is not given"),
        }
    }
}

pub(super) fn help_mentions(command: &mut Command, word: &str) -> bool {
    text(command.arg("--help")).is_ok_and(|help| help.contains(word))
}
