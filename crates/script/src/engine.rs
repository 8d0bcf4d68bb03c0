//! Runs scripts in the thread's Lua state, and keeps that state small between runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use kvorum_redis::database::Database;
use kvorum_redis::{Error, Interruption, Reason, Reply, Slot};
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, StdLib, Table, Value};

use crate::bridge::Bridge;
use crate::fault::{self, Fault, SCRIPT_CHUNK};
use crate::host::{Host, Session};
use crate::meter::Meter;
use crate::sandbox::Sandbox;
use crate::source::{Access, Source};
use crate::{Call, Limits, Outcome, Run, convert, sha1_hex};

/// The bounds of the cache of compiled scripts, which is emptied when it reaches one.
const MAX_CACHED_SCRIPTS: usize = 256;
const MAX_CACHED_SOURCE_BYTES: usize = 1 << 20;
/// The growth of the heap at which garbage is collected at the end of a run.
const MAX_GARBAGE_BYTES: usize = 1 << 20;
/// The size of a collected heap at which the state is replaced. Lua shrinks its stacks and its
/// table of strings only gradually.
const MAX_RETAINED_BYTES: usize = 4 << 20;
/// The cost of entering and leaving a script.
const RUN_STEPS: u64 = 100;

thread_local! {
    static ENGINE: Cell<Option<Box<Engine>>> = const { Cell::new(None) };
}

/// Runs a script on `key`, whose working copy is `slot`. Without a key, the slot supplies only the
/// time and the seed.
///
/// The slot changes only if the outcome is [`Outcome::Reply`].
pub fn run(call: Call<'_>, key: Option<&[u8]>, slot: &mut Slot, limits: Limits) -> Run {
    metered(limits, |engine| {
        let source = Source::parse(call.source).map_err(Fault::Redis)?;
        let function = engine.compile(&source)?;
        let is_read_only = refuses_writes(call, &source)?;
        engine.host.session.replace(Session::new(key, slot.clone(), is_read_only));
        let meter = &engine.host.meter;
        let reply = engine.call(&function, call).unwrap_or_else(|it| it.into_error(meter).into());
        let session = engine.host.session.replace(Session::idle());
        if !meter.is_stopped() {
            *slot = session.slot;
        }
        Ok(reply)
    })
}

/// Runs a script on any keys of a database, declared or not. The limit on memory also bounds its
/// writes and messages together.
///
/// The outcome is [`Outcome::Reply`], or [`Outcome::Exceeded`]. After the latter, discard the
/// database: it may hold a part of the script's writes.
///
/// # Errors
/// The database's rows have failed, which the script cannot catch. Discard the database.
pub fn run_in(
    call: Call<'_>,
    database: &mut Database<'_>,
    limits: Limits,
) -> Result<Run, Interruption> {
    let mut interruption = None;
    let run = metered(limits, |engine| {
        let source = Source::parse(call.source).map_err(Fault::Redis)?;
        let function = engine.compile(&source)?;
        let is_read_only = refuses_writes(call, &source)?;
        let session = Session::new(None, Slot::new(None, database.next_context()), is_read_only);
        let memory_bytes = limits.database_bytes.unwrap_or(limits.memory_bytes);
        engine.lua.scope(|scope| {
            let bridge =
                Bridge::new(scope, database, &mut interruption, is_read_only, memory_bytes)?;
            engine.host.session.replace(Session { bridge: Some(bridge), ..session });
            let result = engine.call(&function, call);
            engine.host.session.replace(Session::idle());
            Ok(result)
        })?
    });
    interruption.map_or(Ok(run), Err)
}

/// Checks that a script compiles within [`Limits::WORKER`], as `SCRIPT LOAD` does.
///
/// # Errors
/// The source is too large, or its `#!` line or its syntax is wrong.
pub fn check(source: &[u8]) -> Result<(), Error> {
    let run = metered(Limits::WORKER, |engine| {
        engine.compile(&Source::parse(source).map_err(Fault::Redis)?).map(|_| Reply::OK)
    });
    match run.outcome {
        Outcome::Reply(Reply::Error(error)) => Err(error),
        Outcome::Exceeded(limit) => Err(limit.error(&Limits::WORKER)),
        Outcome::Reply(_) | Outcome::NeedsKey(_) | Outcome::SecondKey(_) => Ok(()),
    }
}

fn refuses_writes(call: Call<'_>, source: &Source<'_>) -> Result<bool, Fault> {
    if call.read_only && source.access == Access::ReadWrite {
        let text = "ERR Can not execute a script with write flag using *_ro command.";
        return Err(Fault::redis(text));
    }
    Ok(call.read_only || source.access == Access::ReadOnly)
}

/// Does `work` in the thread's engine, under the limits.
fn metered(limits: Limits, work: impl FnOnce(&mut Engine) -> Result<Reply, Fault>) -> Run {
    // The engine is taken out, so that a panic cannot leave it half way through a run.
    let mut engine = ENGINE
        .take()
        .unwrap_or_else(|| Box::new(Engine::new().expect("the sandbox's own code is correct")));
    let heap_bytes = engine.lua.used_memory();
    engine.host.meter.start(limits, heap_bytes);
    engine.limit_heap(heap_bytes.saturating_add(limits.memory_bytes));
    let reply = work(&mut engine).unwrap_or_else(|it| it.into_error(&engine.host.meter).into());
    engine.limit_heap(0);
    let is_reusable = engine.clean().is_ok() && engine.live_bytes <= MAX_RETAINED_BYTES;
    let (steps, stop) = engine.host.meter.finish();
    ENGINE.set(is_reusable.then_some(engine));
    Run { outcome: stop.unwrap_or(Outcome::Reply(reply)), steps }
}

struct Engine {
    sandbox: Sandbox,
    /// Compiled scripts by their code. Comparing it is cheaper than computing its digest.
    cache: BTreeMap<Box<[u8]>, Function>,
    cached_bytes: usize,
    /// The size of the heap after the last full collection.
    live_bytes: usize,
    host: Rc<Host>,
    lua: Lua,
}

impl Engine {
    fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let host = Rc::new(Host { meter: Meter::new(), session: RefCell::new(Session::idle()) });
        let sandbox = Sandbox::install(&lua, &host)?;
        let live_bytes = lua.used_memory();
        Ok(Self { sandbox, cache: BTreeMap::new(), cached_bytes: 0, live_bytes, host, lua })
    }

    /// Sets the maximum size of the heap; 0 lifts the limit.
    fn limit_heap(&self, bytes: usize) {
        self.lua.set_memory_limit(bytes).expect("the state uses mlua's allocator");
    }

    fn compile(&mut self, source: &Source<'_>) -> Result<Function, Fault> {
        let (meter, code) = (&self.host.meter, source.body);
        meter.charge_bytes(code.len())?;
        if let Some(function) = self.cache.get(code) {
            return Ok(function.clone());
        }
        meter.charge(source.compile_steps())?;
        let chunk = self.lua.load(code).set_name(SCRIPT_CHUNK).set_mode(ChunkMode::Text);
        let compiled = chunk.set_environment(self.sandbox.environment.clone()).into_function();
        let function = compiled.map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => {
                let message = fault::text(message.as_bytes());
                Fault::Message(format!("Error compiling script (new function): {message}"))
            }
            other => other.into(),
        })?;
        self.cached_bytes += code.len();
        if self.cache.len() >= MAX_CACHED_SCRIPTS || self.cached_bytes > MAX_CACHED_SOURCE_BYTES {
            self.cache.clear();
            self.cached_bytes = code.len();
        }
        self.cache.insert(code.into(), function.clone());
        Ok(function)
    }

    fn call(&self, function: &Function, call: Call<'_>) -> Result<Reply, Fault> {
        let (lua, meter) = (&self.lua, &self.host.meter);
        meter.set_kill(call.kill);
        meter.charge(RUN_STEPS)?;
        let inputs = (function, self.strings(call.keys)?, self.strings(call.args)?);
        let (is_ok, value): (bool, Value) = self.sandbox.enter.call(inputs)?;
        let mut session = self.host.session.borrow_mut();
        if is_ok {
            // It creates only the names of the fields that it looks for.
            let convert = || convert::to_reply(meter, session.protocol, &value);
            return meter.within_heap(lua, 8 * convert::VALUE_HEAP_BYTES, convert);
        }
        // Lua calls no error handler for a refused allocation.
        let (text, line) = match session.failure.take() {
            Some(failure) => failure,
            None => (fault::describe(lua, meter, value)?, "?".to_owned()),
        };
        meter.charge(call.source.len() as u64 / 4)?;
        let name = sha1_hex(call.source);
        let error = meter.error(&format!("{text} script: {name}, on {SCRIPT_CHUNK}:{line}."));
        Ok(Reply::Error(match error.reason() {
            Some(Reason::UnsupportedCommand) => error.with_reason(Reason::UnsupportedInScript),
            _ => error,
        }))
    }

    fn strings(&self, strings: &[Bytes]) -> Result<Table, Fault> {
        self.host.meter.charge(convert::VALUE_STEPS * strings.len() as u64)?;
        let most_bytes =
            strings.iter().map(|string| convert::VALUE_HEAP_BYTES + string.len()).sum();
        self.host.meter.within_heap(&self.lua, most_bytes, || {
            let table = self.lua.create_table_with_capacity(strings.len(), 0)?;
            for (index, string) in strings.iter().enumerate() {
                self.host.meter.charge_bytes(string.len())?;
                table.raw_set(index + 1, mlua::LuaString::wrap(string))?;
            }
            Ok(table)
        })
    }

    /// Frees what the run has left, so that the next one does not pay for it.
    fn clean(&mut self) -> mlua::Result<()> {
        self.sandbox.forget_inputs()?;
        if self.lua.used_memory() > self.live_bytes + MAX_GARBAGE_BYTES {
            self.lua.gc_collect()?;
            self.live_bytes = self.lua.used_memory();
        }
        Ok(())
    }
}
