//! Values above 1 MiB, whose pages travel apart from their commands.

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, VALUE_COPIES};
use kvorum_frontend::pages::{MAX_UNSTAGED_BYTES, TRANSFER_BYTES, Transfer};
use kvorum_frontend::{Failure, Retry, Right};
use kvorum_journal::{Extent, Row};
use kvorum_redis::paged::StringRoot;

use super::{Client, Results, acquire};
use crate::command::{Call, Command, MAX_JOINED_BYTES, Outcome, Pipeline, Status, Verb};

/// How often the pages of a value that keeps changing are read, before its leader reads it whole.
const READS_ASIDE: usize = 2;
/// The limit on all attempts.
const MAX_READS: usize = 8;

/// An `append` or `prepend` carries its value, since the leader has to join it with the old one.
/// One that is too large for that is staged, and then refused like any other.
pub(super) fn must_stage(command: &Command) -> bool {
    match command.verb() {
        Verb::Append | Verb::Prepend => command.value.len() > MAX_JOINED_BYTES,
        _ => command.value.len() > MAX_UNSTAGED_BYTES,
    }
}

impl Client {
    pub(super) async fn store_large(&self, command: &Command) -> Results {
        match self.stage(command).await {
            Ok(staged) => self.run_group(&[staged], false).await,
            Err(failure) => Results::repeat(Err(failure), 1),
        }
    }

    async fn stage(&self, command: &Command) -> Result<Command, Failure> {
        let mut retry = Retry::new(self.host(), false);
        while let Err(failure) = self.open(Right::Write, retry.timeout()).await {
            retry.after(failure).await?;
        }
        let _permit = acquire(&self.account, Cost::Known(TRANSFER_BYTES)).await?;
        let pages: Vec<_> = StringRoot::split(&command.value).collect();
        Ok(Command {
            staged: Some(self.transfer(&command.key).stage(&pages).await?),
            staged_bytes: command.value.len() as u32,
            value: Bytes::new(),
            ..command.clone()
        })
    }

    /// Replaces the root in the last result by its value.
    pub(super) async fn read_large(&self, command: &Command, results: &mut Results) {
        let Some(Ok(outcome)) = results.all.pop() else { unreachable!("the last has a root") };
        let result = self.read_consistently(&command.key, outcome).await;
        let bytes = result.as_ref().map_or(0, |outcome| outcome.value.len());
        results.memory.push(self.account.hold(bytes));
        results.all.push(result);
    }

    async fn read_consistently(
        &self,
        key: &Bytes,
        mut outcome: Outcome,
    ) -> Result<Outcome, Failure> {
        let again = [Command {
            wants_value: true,
            is_no_use: true,
            ..Command::new(Verb::Get, key.clone())
        }];
        for reads in 0..MAX_READS {
            let Some(root) = outcome.root.take() else { return Ok(outcome) };
            if reads >= READS_ASIDE && self.port.locator().is_upgraded {
                return self.read_whole(&again[0], outcome.length as usize).await;
            }
            let value = self.read_pages(key, &root).await?;
            let _memory = self.account.hold(outcome.length as usize);
            let current = self.run_group(&again, false).await.all.swap_remove(0)?;
            // Whoever changes a page also changes the cas value, so the pages belong together.
            let lineage = |root: &Row| root.extent.map(Extent::lineage);
            let is_same = current.root.as_ref().is_some_and(|now| lineage(now) == lineage(&root));
            if let Some(value) = value.filter(|_| is_same && current.cas == outcome.cas) {
                return Ok(Outcome { value, ..outcome });
            }
            outcome = current;
        }
        Err(Failure::Unavailable("the value is replaced faster than it can be read".into()))
    }

    /// Reads a value in one transaction. That holds up its journal, but no write can get between.
    async fn read_whole(&self, read: &Command, mut length: usize) -> Result<Outcome, Failure> {
        let mut retry = Retry::new(self.host(), false);
        loop {
            self.check_length(length)?;
            // Leave room for a value that has grown, and double it each time that one does not fit.
            let room = (2 * length).min(self.account.limits().value);
            let _permit = acquire(&self.account, Cost::Known(VALUE_COPIES * room)).await?;
            let pipeline = Pipeline { commands: vec![read.clone()], reply_bytes: room as u64 };
            let call = Call { pipelines: vec![pipeline], reads_whole: true, ..Call::default() };
            match self.send_alone(call, Right::Read, retry.timeout()).await {
                Ok(mut answers) if !answers.outcomes.is_empty() => {
                    return Ok(answers.outcomes.swap_remove(0));
                }
                Ok(answers) if answers.reply_bytes > room as u64 => {
                    length = answers.reply_bytes as usize;
                }
                Ok(_) => return Ok(Status::TooLarge.into()),
                Err(failure) => retry.after(failure).await?,
            }
        }
    }

    fn check_length(&self, length: usize) -> Result<(), Failure> {
        if length > self.account.limits().value {
            let why = "the value exceeds a sixteenth of this node's --memory; raise that";
            return Err(Failure::Invalid(why.into()));
        }
        Ok(())
    }

    /// Returns `None` if they have been freed meanwhile.
    async fn read_pages(&self, key: &Bytes, root: &Row) -> Result<Option<Bytes>, Failure> {
        let extent = root.extent.unwrap_or_default();
        let Some(string) = StringRoot::decode(root.value.clone(), extent.count) else {
            return Ok(None);
        };
        self.check_length(string.length())?;
        let _permit = acquire(&self.account, Cost::Known(2 * string.length())).await?;
        let Some(mut pages) = self.transfer(key).read(extent).await? else { return Ok(None) };
        string
            .read(0..usize::MAX, |number| Ok(std::mem::take(&mut pages[number as usize])))
            .map(Some)
    }

    fn transfer<'a>(&'a self, key: &'a Bytes) -> Transfer<'a> {
        Transfer { host: self.host(), link: &self.link, target: self.port.target, key }
    }
}
