//! The commands that need no data: `HELLO`, `SELECT`, `RESET` and their like.

use bytes::Bytes;
use kvorum_redis::number::parse_integer;
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Attribute, Command, Error, Reply, Route};

use super::{Dispatcher, Replying};
use crate::db::parse_database;
use crate::server;

const HELLO_NEEDS_AUTH: Error = Error::fixed(
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH \
     <user> <pass> option can be used to authenticate the client and select the RESP protocol \
     version at the same time",
);

impl Dispatcher {
    pub(super) fn answer(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
    ) -> Result<Reply, Error> {
        let since = self.server.host.elapsed();
        let result = self.evaluate(command, args);
        if command.has(Attribute::LogsIn) {
            self.update_subscriber();
            self.update_recipient();
        }
        self.count_run(command, since, matches!(result, Err(_) | Ok(Reply::Error(_))));
        result
    }

    fn evaluate(&mut self, command: &'static Command, args: &[Bytes]) -> Result<Reply, Error> {
        match (command.name(), &args[1..]) {
            ("hello", options) => return self.hello(options),
            ("auth", [token]) => self.authenticate(None, token)?,
            ("auth", [user, token]) => self.authenticate(Some(user), token)?,
            ("auth", _) => return Err(Error::SYNTAX),
            ("select", [index]) => self.select(parse_database(index)?),
            ("multi", _) => self.multi()?,
            ("discard", _) => self.discard()?,
            ("watch", _) => return Err(Error::fixed("ERR WATCH inside MULTI is not allowed")),
            ("unwatch", _) => self.unwatch(),
            ("client|tracking", [_, state, options @ ..]) => {
                self.set_tracking(parse_switch(state)?, options)?;
            }
            ("client|caching", [_, choice]) => self.except_next(choice)?,
            ("client|trackinginfo", _) => return Ok(self.tracking_info()),
            ("client|no-touch", [_, state]) => {
                self.is_no_use = parse_switch(state)?;
                self.update_cache_mode(false);
            }
            ("client|reply", [_, mode]) if mode.eq_ignore_ascii_case(b"skip") => {
                if self.replying != Replying::Off {
                    self.replying = Replying::SkipTwo;
                }
            }
            ("client|reply", [_, state]) => {
                self.replying = if parse_switch(state)? { Replying::On } else { Replying::Off };
            }
            ("quit", _) => self.has_quit = true,
            ("reset", _) => return Ok(self.reset()),
            ("ping", message @ ([] | [_])) if self.is_subscriber() => {
                let message = message.first().cloned().unwrap_or_default();
                return Ok(Reply::Array(vec![Reply::bulk("pong"), Reply::Bulk(message)]));
            }
            _ => {
                return Ok(match command.route(args) {
                    Route::Reply(reply) => reply,
                    _ => server::run(&self.client, self.principal(), command, args),
                });
            }
        }
        Ok(Reply::OK)
    }

    fn hello(&mut self, mut options: &[Bytes]) -> Result<Reply, Error> {
        let protocol = match options.split_off_first().map(|version| parse_integer(version)) {
            None => self.protocol,
            Some(Ok(2)) => Protocol::Resp2,
            Some(Ok(3)) => Protocol::Resp3,
            Some(Ok(_)) => return Err(Error::fixed("NOPROTO unsupported protocol version")),
            Some(Err(_)) => {
                return Err(Error::fixed("ERR Protocol version is not an integer or out of range"));
            }
        };
        let mut credentials = None;
        let mut name = None;
        while let Some((option, values)) = options.split_first() {
            options = match values {
                [user, token, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    credentials = Some((user, token));
                    rest
                }
                [value, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    name = Some(value);
                    rest
                }
                _ => {
                    let option = String::from_utf8_lossy(&option[..option.len().min(128)]);
                    return Err(Error::new(format!("ERR Syntax error in HELLO option '{option}'")));
                }
            };
        }
        match credentials {
            Some((user, token)) => self.authenticate(Some(user), token)?,
            None => self.require_login_or(HELLO_NEEDS_AUTH)?,
        }
        if let Some(name) = name {
            self.client.set_name(name)?;
        }
        self.set_protocol(protocol);
        Ok(server::hello(&self.client, protocol))
    }

    fn reset(&mut self) -> Reply {
        self.queueing = None;
        self.unwatch();
        self.login = None;
        self.has_failed_login = false;
        self.is_no_use = false;
        self.replying = Replying::On;
        self.end_tracking();
        self.unsubscribe_all();
        self.select(0);
        self.set_protocol(Protocol::default());
        self.client.reset();
        Reply::Status("RESET".into())
    }

    pub(super) fn select(&mut self, database: u8) {
        self.database = database;
        self.client.set_database(database);
    }

    fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        self.client.set_protocol(protocol);
    }
}

fn parse_switch(state: &[u8]) -> Result<bool, Error> {
    match &state.to_ascii_lowercase()[..] {
        b"on" => Ok(true),
        b"off" => Ok(false),
        _ => Err(Error::SYNTAX),
    }
}
