//! Text tables with aligned columns and optionally coloured cells.

use std::io::{self, IsTerminal};

use console::measure_text_width;

use crate::one_line;

/// Aligned columns.
#[derive(Debug)]
pub struct Table {
    columns: Vec<(&'static str, Align)>,
    rows: Vec<Vec<Cell>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

#[derive(Debug)]
pub struct Cell {
    text: String,
    colour: Option<Colour>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    Red = 31,
    Green = 32,
    Yellow = 33,
}

impl Colour {
    pub fn paint(self, text: &str) -> String {
        format!("\u{1b}[{}m{text}\u{1b}[0m", self as u8)
    }
}

impl<T: ToString> From<T> for Cell {
    fn from(text: T) -> Cell {
        Cell { text: one_line(&text.to_string()), colour: None }
    }
}

impl Cell {
    pub fn coloured(text: &str, colour: Colour) -> Cell {
        Cell { colour: Some(colour), ..Cell::from(text) }
    }
}

impl Table {
    pub fn new(columns: impl Into<Vec<(&'static str, Align)>>) -> Table {
        Table { columns: columns.into(), rows: Vec::new() }
    }

    pub fn row(&mut self, cells: impl Into<Vec<Cell>>) {
        let cells = cells.into();
        assert_eq!(cells.len(), self.columns.len(), "a row has a cell for each column");
        self.rows.push(cells);
    }

    /// Drops the `optional` columns, in that order, until the table is at most `width` wide.
    pub fn fit(&mut self, width: usize, optional: &[&str]) {
        for name in optional {
            if self.widths().iter().map(|width| width + 2).sum::<usize>().saturating_sub(2) <= width
            {
                return;
            }
            let column = self.columns.iter().position(|(it, _)| it == name);
            let column = column.expect("an optional column is one of the table's");
            self.columns.remove(column);
            for row in &mut self.rows {
                row.remove(column);
            }
        }
    }

    fn widths(&self) -> Vec<usize> {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| measure_text_width(&row[column].text));
            cells.chain([self.columns[column].0.len()]).max().unwrap_or(0)
        };
        (0..self.columns.len()).map(width).collect()
    }

    pub fn render(&self, in_colour: bool) -> String {
        let widths = self.widths();
        let header: Vec<Cell> = self.columns.iter().map(|&(name, _)| Cell::from(name)).collect();
        let mut text = String::new();
        for row in [&header].into_iter().chain(&self.rows) {
            let mut line = String::new();
            for ((cell, &(_, align)), &width) in row.iter().zip(&self.columns).zip(&widths) {
                let padding = " ".repeat(width - measure_text_width(&cell.text));
                let shown = match cell.colour.filter(|_| in_colour) {
                    Some(colour) => colour.paint(&cell.text),
                    None => cell.text.clone(),
                };
                let (before, after) =
                    if align == Align::Right { (&*padding, "") } else { ("", &*padding) };
                line += &format!("{before}{shown}{after}  ");
            }
            text += line.trim_end();
            text.push('\n');
        }
        text
    }
}

/// Whether standard output supports colour.
pub fn supports_colour() -> bool {
    let unset = |name| std::env::var_os(name).is_none_or(|value| value.is_empty());
    let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    io::stdout().is_terminal() && unset("NO_COLOR") && !dumb
}

/// The colour of a member's state.
pub fn state_colour(state: &str) -> Colour {
    match state {
        "up" => Colour::Green,
        "unreachable" | "down" | "left" | "removed" => Colour::Red,
        _ => Colour::Yellow,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_colours_do_not_shift_them() {
        let mut table =
            Table::new([("NAME", Align::Left), ("STATE", Align::Left), ("DATA", Align::Right)]);
        table.row([Cell::from("n1"), Cell::coloured("up", Colour::Green), Cell::from(7)]);
        table.row([Cell::from("längst"), Cell::coloured("down", Colour::Red), Cell::from(12345)]);
        let plain = "NAME    STATE   DATA\nn1      up         7\nlängst  down   12345\n";
        assert_eq!(table.render(false), plain);
        let coloured = table.render(true);
        assert!(coloured.contains("\u{1b}[31mdown\u{1b}[0m"));
        let without = ["\u{1b}[31m", "\u{1b}[32m", "\u{1b}[0m"]
            .iter()
            .fold(coloured, |text, code| text.replace(code, ""));
        assert_eq!(without, plain);
    }
}
