//! The state that library functions share, and how such a function is defined.

use std::cell::RefCell;
use std::rc::Rc;

use kvorum_redis::resp::Protocol;
use kvorum_redis::{Context, Slot};
use mlua::{IntoLuaMulti, Lua, MultiValue, Table};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::SeedableRng;

use crate::arguments::Arguments;
use crate::bridge::Bridge;
use crate::fault::Fault;
use crate::meter::Meter;

/// The cost of calling a Rust function from Lua, besides its arguments.
const CALL_STEPS: u64 = 10;

/// What a Lua state knows about the current run.
pub(crate) struct Host {
    pub(crate) meter: Meter,
    pub(crate) session: RefCell<Session>,
}

/// Everything outside Lua that a script can change. Each run gets a new one.
pub(crate) struct Session {
    pub(crate) key: Option<Vec<u8>>,
    /// A copy of the caller's slot.
    pub(crate) slot: Slot,
    /// The way to the caller's database, which commands then use instead of the slot.
    pub(crate) bridge: Option<Bridge>,
    pub(crate) is_read_only: bool,
    /// The version that `redis.setresp` has selected.
    pub(crate) protocol: Protocol,
    /// The state of `math.random`.
    pub(crate) random: SplitMix64,
    /// The text and the line of the error that has ended the script.
    pub(crate) failure: Option<(String, String)>,
}

impl Session {
    pub(crate) fn new(key: Option<&[u8]>, mut slot: Slot, is_read_only: bool) -> Self {
        // Drawing from the slot gives each script of a program other numbers.
        let random = SplitMix64::seed_from_u64(slot.random_below(usize::MAX) as u64);
        let key = key.map(<[u8]>::to_vec);
        Self {
            key,
            slot,
            bridge: None,
            is_read_only,
            protocol: Protocol::Resp2,
            random,
            failure: None,
        }
    }

    /// The session between runs.
    pub(crate) fn idle() -> Self {
        Self::new(None, Slot::new(None, Context::new(0, 0)), true)
    }
}

/// A Lua table to which Rust functions are added.
pub(crate) struct Module<'a> {
    pub(crate) lua: &'a Lua,
    pub(crate) host: &'a Rc<Host>,
    pub(crate) table: Table,
}

impl Module<'_> {
    /// Adds a function. It must pay for its work, and must not call Lua code.
    pub(crate) fn define<R: IntoLuaMulti + 'static>(
        &self,
        name: &'static str,
        function: fn(&Arguments<'_>) -> Result<R, Fault>,
    ) -> mlua::Result<()> {
        let host = Rc::clone(self.host);
        let function = self.lua.create_function(move |lua, values: MultiValue| {
            let paid = host.meter.charge(CALL_STEPS + 2 * values.len() as u64);
            paid.and_then(|()| function(&Arguments { lua, host: &host, name, values }))
                .map_err(|fault| fault.raise(lua, &host.meter))
        })?;
        self.table.raw_set(name, function)
    }
}
