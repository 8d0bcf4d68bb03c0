//! Text tables with aligned columns and optionally coloured cells.

use kvorum_cli::one_line;

/// Aligned columns.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<(&'static str, Align)>,
    rows: Vec<Vec<Cell>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Align {
    Left,
    Right,
}

#[derive(Debug)]
pub(crate) struct Cell {
    text: String,
    colour: Option<Colour>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Colour {
    Red = 31,
    Green = 32,
    Yellow = 33,
}

impl<T: ToString> From<T> for Cell {
    fn from(text: T) -> Cell {
        Cell { text: one_line(&text.to_string()), colour: None }
    }
}

impl Cell {
    pub(crate) fn coloured(text: &str, colour: Colour) -> Cell {
        Cell { colour: Some(colour), ..Cell::from(text) }
    }
}

impl Table {
    pub(crate) fn new(columns: impl Into<Vec<(&'static str, Align)>>) -> Table {
        Table { columns: columns.into(), rows: Vec::new() }
    }

    pub(crate) fn row(&mut self, cells: impl Into<Vec<Cell>>) {
        let cells = cells.into();
        assert_eq!(cells.len(), self.columns.len(), "a row has a cell for each column");
        self.rows.push(cells);
    }

    pub(crate) fn render(&self, in_colour: bool) -> String {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| row[column].text.chars().count());
            cells.chain([self.columns[column].0.len()]).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        let header: Vec<Cell> = self.columns.iter().map(|&(name, _)| Cell::from(name)).collect();
        let mut text = String::new();
        for row in [&header].into_iter().chain(&self.rows) {
            let mut line = String::new();
            for ((cell, &(_, align)), &width) in row.iter().zip(&self.columns).zip(&widths) {
                let padding = " ".repeat(width - cell.text.chars().count());
                let shown = match cell.colour.filter(|_| in_colour) {
                    Some(colour) => format!("\u{1b}[{}m{}\u{1b}[0m", colour as u8, cell.text),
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
