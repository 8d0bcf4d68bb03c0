//! Lets `redis.call` reach a borrowed database.
//!
//! Library functions outlive a run, so they cannot borrow anything. They call a scoped function
//! that can, and pass the command and its reply beside Lua, to avoid converting them twice.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use kvorum_redis::database::Database;
use kvorum_redis::{Budget, Interruption, Reply};
use mlua::{Function, Scope};

use crate::Limit;
use crate::fault::Fault;
use crate::meter::Meter;

pub(crate) struct Bridge {
    function: Function,
    exchange: Rc<Exchange>,
}

struct Exchange {
    words: Cell<Vec<Bytes>>,
    /// Its memory carries over between commands, and so limits the effects of the whole script.
    budget: Cell<Budget>,
    reply: Cell<Option<Reply>>,
}

impl Bridge {
    /// A failure of the database's rows is left in `interruption`.
    pub(crate) fn new<'scope>(
        scope: &'scope Scope<'scope, '_>,
        database: &'scope mut Database<'_>,
        interruption: &'scope mut Option<Interruption>,
        is_read_only: bool,
        memory_bytes: usize,
    ) -> mlua::Result<Self> {
        let budget = Cell::new(Budget::new(0).with_memory(memory_bytes));
        let exchange = Rc::new(Exchange { words: Cell::default(), budget, reply: Cell::default() });
        let shared = Rc::clone(&exchange);
        let function = scope.create_function_mut(move |_, ()| {
            let mut budget = shared.budget.get();
            match database.call_from_script(&shared.words.take(), is_read_only, &mut budget) {
                Ok(reply) => shared.reply.set(Some(reply)),
                Err(Interruption::Exhausted) => {}
                Err(other) => *interruption = Some(other),
            }
            shared.budget.set(budget);
            Ok(())
        })?;
        Ok(Self { function, exchange })
    }

    /// Runs a command. Any interruption stops the script as a limit does.
    pub(crate) fn call(&self, words: Vec<Bytes>, meter: &Meter) -> Result<Reply, Fault> {
        let exchange = &self.exchange;
        let granted = meter.command_steps();
        exchange.words.set(words);
        exchange.budget.set(Budget::new(granted).with_memory(exchange.budget.get().memory_bytes()));
        self.function.call::<()>(())?;
        let budget = exchange.budget.get();
        meter.charge(granted - budget.remaining())?;
        let limit = if budget.lacks_memory() { Limit::Memory } else { Limit::Steps };
        let reply = exchange.reply.take().ok_or_else(|| meter.exceed(limit))?;
        if let Reply::Error(error) = &reply {
            meter.remember(error);
        }
        Ok(reply)
    }
}
