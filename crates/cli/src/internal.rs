//! Definitions that only Kvorum's own programs and libraries use. Not a stable interface.

pub mod supervisor;
mod table;
mod text;

pub use table::{Align, Cell, Colour, Table, state_colour, supports_colour};
pub use text::{age, escaped, exact_duration, exact_size, quoted, size, wrapped};
