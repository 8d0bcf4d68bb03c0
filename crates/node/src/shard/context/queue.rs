//! Work that runs as soon as the current handler returns. Each layer queues its own kind, and
//! tickets keep the work of all layers in one order.

use std::collections::VecDeque;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

#[derive(Debug, Default)]
pub(crate) struct Tickets {
    issued: u64,
    called: u64,
}

#[derive(Debug)]
pub(crate) struct Queue<T>(VecDeque<(Ticket, T)>);

impl Tickets {
    /// The oldest ticket whose work has not run.
    pub(crate) fn call(&mut self) -> Option<Ticket> {
        (self.called < self.issued).then(|| {
            self.called += 1;
            Ticket(self.called)
        })
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Queue<T> {
    pub(crate) fn push(&mut self, tickets: &mut Tickets, work: T) {
        tickets.issued += 1;
        self.0.push_back((Ticket(tickets.issued), work));
    }

    /// The work with this ticket, if it is in this queue.
    pub(crate) fn take(&mut self, called: Ticket) -> Option<T> {
        self.0.pop_front_if(|(ticket, _)| *ticket == called).map(|(_, work)| work)
    }
}
