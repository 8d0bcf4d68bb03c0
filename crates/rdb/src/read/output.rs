//! Where the elements of a value go. Once that is closed, the rest of the value is only skipped.

use std::io::Read;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::input::Input;
use super::text::Text;
use crate::{Element, Error};

/// How the reading of a value has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All elements were visited.
    Complete,
    /// The visitor has broken off.
    Stopped,
    /// An element has at least this many bytes, which exceeds the limit. It and all later ones were
    /// skipped.
    ElementTooLarge(u64),
}

pub(super) struct Output<'a> {
    /// `None` once the output is closed.
    visit: Option<&'a mut dyn FnMut(Element) -> ControlFlow<()>>,
    element_bytes: usize,
    outcome: Outcome,
}

impl<'a> Output<'a> {
    pub(super) fn new(
        element_bytes: usize,
        visit: &'a mut dyn FnMut(Element) -> ControlFlow<()>,
    ) -> Self {
        Self { visit: Some(visit), element_bytes, outcome: Outcome::Complete }
    }

    pub(super) fn closed() -> Self {
        Self { visit: None, element_bytes: 0, outcome: Outcome::Stopped }
    }

    pub(super) fn is_open(&self) -> bool {
        self.visit.is_some()
    }

    pub(super) fn outcome(&self) -> Outcome {
        self.outcome
    }

    pub(super) fn emit(&mut self, element: Element) {
        if let Some(visit) = &mut self.visit
            && visit(element).is_break()
        {
            self.close(Outcome::Stopped);
        }
    }

    /// Closes the output if an element of this size exceeds the limit. Returns whether it is open.
    pub(super) fn admit(&mut self, bytes: u64) -> bool {
        if self.is_open() && bytes > self.element_bytes as u64 {
            self.close(Outcome::ElementTooLarge(bytes));
        }
        self.is_open()
    }

    /// Reads a string for an element. It is empty if that element will not be emitted.
    pub(super) fn string(&mut self, input: &mut Input<impl Read>) -> Result<Bytes, Error> {
        let text = Text::open(input)?;
        if self.admit(text.remaining()) {
            return text.start(self.element_bytes);
        }
        text.skip_rest()?;
        Ok(Bytes::new())
    }

    fn close(&mut self, outcome: Outcome) {
        self.visit = None;
        self.outcome = outcome;
    }
}
