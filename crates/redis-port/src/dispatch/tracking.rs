//! `CLIENT TRACKING` and its relatives, and which commands they apply to.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_redis::number::parse_integer;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Attribute, Error, Reply};
use kvorum_redis_leader::{Database, Resolved};

use super::item::Deferred;
use super::{Dispatcher, Item, Local, Step};
use crate::jobs::Job;
use crate::server::invalidations::Destination;
use crate::settings::has_journals;
use crate::shared::caching::CacheMode;
use crate::shared::tracking::Tracking;

/// The keys that a connection hears about.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Scope {
    #[default]
    AllReads,
    OptIn,
    OptOut,
    Prefixes,
}

#[derive(Default)]
struct Options {
    scope: Scope,
    redirect: Option<u64>,
    skips_own_writes: bool,
    prefixes: Vec<Bytes>,
}

/// The tracking of a connection that has it on.
pub(super) struct Tracked {
    tracking: Arc<Tracking>,
    options: Options,
    destination: Destination,
    /// Whether `CLIENT CACHING` has made an exception of the next command.
    excepts_command: bool,
}

impl Options {
    fn parse(args: &[Bytes]) -> Result<Self, Error> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(option) = args.next() {
            match &option.to_ascii_lowercase()[..] {
                b"bcast" => options.choose(Scope::Prefixes)?,
                b"optin" => options.choose(Scope::OptIn)?,
                b"optout" => options.choose(Scope::OptOut)?,
                b"noloop" => options.skips_own_writes = true,
                b"prefix" => options.prefixes.push(args.next().ok_or(Error::SYNTAX)?.clone()),
                b"redirect" if options.redirect.is_none() => {
                    let id = parse_integer(args.next().ok_or(Error::SYNTAX)?)?;
                    options.redirect = Some(id.cast_unsigned());
                }
                _ => return Err(Error::SYNTAX),
            }
        }
        if options.scope == Scope::Prefixes && options.prefixes.is_empty() {
            options.prefixes.push(Bytes::new());
        }
        Ok(options)
    }

    fn choose(&mut self, scope: Scope) -> Result<(), Error> {
        if ![Scope::AllReads, scope].contains(&self.scope) {
            return Err(Error::fixed(if [self.scope, scope].contains(&Scope::Prefixes) {
                "ERR OPTIN and OPTOUT are not compatible with BCAST"
            } else {
                "ERR You can't specify both OPTIN mode and OPTOUT mode"
            }));
        }
        self.scope = scope;
        Ok(())
    }
}

impl Scope {
    /// Whether a connection may change to `next` without turning tracking off, as in Redis.
    fn check_switch(self, next: Self) -> Result<(), Error> {
        let mode = match (self, next) {
            _ if self == next => return Ok(()),
            (Self::Prefixes, _) | (_, Self::Prefixes) => "BCAST mode on/off",
            (Self::AllReads, _) | (_, Self::AllReads) => return Ok(()),
            _ => "OPTIN/OPTOUT mode",
        };
        Err(Error::new(format!(
            "ERR You can't switch {mode} before disabling tracking for this client, and then \
             re-enabling it with a different mode."
        )))
    }
}

impl Tracked {
    /// Whether the keys of a read are registered, with or without an exception of `CLIENT CACHING`.
    fn tracks(&self, is_excepted: bool) -> bool {
        match self.options.scope {
            Scope::AllReads => true,
            Scope::OptIn => is_excepted,
            Scope::OptOut => !is_excepted,
            Scope::Prefixes => false,
        }
    }

    /// Whether the client may cache the reply to its next command or transaction.
    pub(super) fn may_cache_next(&self) -> bool {
        self.options.scope == Scope::Prefixes || self.tracks(self.excepts_command)
    }

    /// Whether the reads that the client may cache are those with an exception.
    pub(super) fn is_opt_in(&self) -> bool {
        self.options.scope == Scope::OptIn
    }
}

impl Dispatcher {
    /// Whether the calls so far have been reported to the tracker, so that the next job may start.
    pub(crate) fn has_reported(&self) -> bool {
        self.tracked.is_none()
            || self.login.as_ref().is_none_or(|login| login.jobs.caching().is_empty())
    }

    /// Reports them. `has_replied` is whether all that have ended have their replies queued.
    pub(crate) fn report_to_tracker(&self, has_replied: bool) {
        let tracker = &self.server.shared.tracker;
        if tracker.is_active()
            && let Some(login) = &self.login
        {
            login.jobs.caching().report(tracker, has_replied);
        }
    }

    /// Whether its jobs run one at a time. Reads are registered between two jobs.
    pub(super) fn is_ordered(&self) -> bool {
        let needs_order =
            |options: &Options| options.scope != Scope::OptIn || options.skips_own_writes;
        self.server.shared.settings.is_ordered
            || self.tracked.as_ref().is_some_and(|tracked| needs_order(&tracked.options))
    }

    pub(super) fn set_tracking(&mut self, is_on: bool, args: &[Bytes]) -> Result<(), Error> {
        let mut options = Options::parse(args)?;
        if !is_on {
            self.end_tracking();
            return Ok(());
        }
        if options.scope != Scope::Prefixes && !options.prefixes.is_empty() {
            return Err(Error::fixed("ERR PREFIX option requires BCAST mode to be enabled"));
        }
        let destination = Destination::new(&self.client, options.redirect)?;
        let tracking = match &self.tracked {
            Some(tracked) => {
                tracked.options.scope.check_switch(options.scope)?;
                Arc::clone(&tracked.tracking)
            }
            None => self.server.shared.tracker.start(Box::new(destination.clone())),
        };
        tracking.add_prefixes(&std::mem::take(&mut options.prefixes))?;
        self.client.set_redirect(Some(options.redirect.unwrap_or(0)));
        self.tracked =
            Some(Box::new(Tracked { tracking, options, destination, excepts_command: false }));
        self.update_recipient();
        Ok(())
    }

    pub(super) fn end_tracking(&mut self) {
        self.tracked = None;
        self.client.set_redirect(None);
        self.update_cache_mode(false);
    }

    /// Applies a new login to later invalidations.
    pub(super) fn update_recipient(&self) {
        let Some(tracked) = &self.tracked else { return };
        let mut destination = tracked.destination.clone();
        destination.rights = self.login.as_ref().and_then(|_| self.principal().rights().ok());
        tracked.tracking.set_recipient(Box::new(destination));
    }

    /// With `BCAST`, holds a reply back until the changes of all databases are followed.
    pub(super) fn reply_when_covered(&self, reply: Reply) -> Step {
        let Some(tracking) = self.broadcast() else { return Step::reply(reply) };
        let covered = tracking.cover_all();
        Step::Local(Local::Later(Box::pin(async move {
            covered.await;
            Local::Reply(reply)
        })))
    }

    fn broadcast(&self) -> Option<&Arc<Tracking>> {
        let tracked = self.tracked.as_ref()?;
        if tracked.options.scope == Scope::Prefixes { Some(&tracked.tracking) } else { None }
    }

    /// `CLIENT CACHING`.
    pub(super) fn except_next(&mut self, choice: &[u8]) -> Result<(), Error> {
        let needed = match &choice.to_ascii_lowercase()[..] {
            b"yes" => Scope::OptIn,
            b"no" => Scope::OptOut,
            _ => return Err(Error::SYNTAX),
        };
        match &mut self.tracked {
            Some(tracked) if tracked.options.scope == needed => tracked.excepts_command = true,
            _ => {
                return Err(Error::fixed(
                    "ERR CLIENT CACHING needs tracking with OPTIN for YES, or with OPTOUT for NO",
                ));
            }
        }
        Ok(())
    }

    /// Uses up the exception of `CLIENT CACHING`. It outlasts `CLIENT`, and covers a transaction.
    pub(super) fn apply_exception(&mut self, step: Step) -> Step {
        let is_queueing = self.queueing.is_some();
        let Some(tracked) = self.tracked.as_mut().filter(|tracked| tracked.excepts_command) else {
            return step;
        };
        tracked.excepts_command = match &step {
            Step::Local(Local::Command(Resolved { command, .. })) if !is_queueing => {
                command.has(Attribute::KeepsCaching)
            }
            _ => is_queueing,
        };
        let Step::Data(_, Item::Command(command)) = step else { return step };
        if tracked.is_opt_in() && self.is_shareable_read(&command) {
            return self.defer(Deferred::Read(command));
        }
        Step::Data(Access::Alone, Item::Excepted(Box::new(command)))
    }

    pub(super) fn drop_exception(&mut self) {
        if let Some(tracked) = &mut self.tracked {
            tracked.excepts_command = false;
        }
    }

    /// Tells the next job about the connection's settings, and returns whether the client may
    /// cache its replies. `is_excepted` is whether `CLIENT CACHING` applies to that job.
    pub(super) fn update_cache_mode(&self, is_excepted: bool) -> bool {
        let mut mode = CacheMode { is_no_use: self.is_no_use, ..CacheMode::default() };
        if let Some(tracked) = &self.tracked {
            mode.tracking = Some(Arc::clone(&tracked.tracking));
            mode.skips_own_writes = tracked.options.skips_own_writes;
            mode.tracks_reads = tracked.tracks(is_excepted);
        }
        let may_cache = mode.tracks_reads || self.broadcast().is_some();
        if let Some(login) = &self.login {
            login.jobs.caching().mode = mode;
        }
        may_cache
    }

    /// Has the keys that a job reads without a journal invalidated right after its replies.
    pub(super) fn note_unfollowed(&self, job: &Job) {
        let Some(login) = &self.login else { return };
        for (number, Resolved { command, args }) in job.commands() {
            if (command.is_read() || command.has(Attribute::Script))
                && !has_journals(self.server.shared.placement(Database::new(number)))
            {
                login.jobs.caching().unfollowed.extend(command.keys(args).cloned());
            }
        }
    }

    pub(super) fn tracking_info(&self) -> Reply {
        let mut flags = vec![Reply::bulk("off")];
        let mut redirect = -1;
        let mut prefixes = Vec::new();
        if let Some(tracked) = &self.tracked {
            let Options { scope, skips_own_writes, .. } = tracked.options;
            let all = [
                ("on", true),
                ("bcast", scope == Scope::Prefixes),
                ("optin", scope == Scope::OptIn),
                ("caching-yes", scope == Scope::OptIn && tracked.excepts_command),
                ("optout", scope == Scope::OptOut),
                ("caching-no", scope == Scope::OptOut && tracked.excepts_command),
                ("noloop", skips_own_writes),
                ("broken_redirect", tracked.destination.is_broken()),
            ];
            flags = all
                .iter()
                .filter(|(_, is_set)| *is_set)
                .map(|(name, _)| Reply::bulk(*name))
                .collect();
            redirect = tracked.options.redirect.unwrap_or(0).cast_signed();
            prefixes = tracked.tracking.prefixes().into_iter().map(Reply::Bulk).collect();
        }
        Reply::Map(vec![
            (Reply::bulk("flags"), Reply::Set(flags)),
            (Reply::bulk("redirect"), Reply::Integer(redirect)),
            (Reply::bulk("prefixes"), Reply::Array(prefixes)),
        ])
    }
}
