//! Tables without borders, colour or wrapping, so that `cut` and `grep` work on them.

use comfy_table::{Cell, CellAlignment, Table, presets};

use crate::escape::escape;

/// The alignment of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Align {
    /// Words.
    Left,
    /// Numbers.
    Right,
}

/// A table without borders: a header, rows, two spaces between the columns, no space at the end of a line.
pub struct Columns {
    table: Table,
    alignments: Vec<Align>,
}

impl Columns {
    /// A table with these columns.
    pub fn new(columns: &[(&str, Align)]) -> Self {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        let alignments: Vec<Align> = columns.iter().map(|(_, align)| *align).collect();
        let header = columns.iter().map(|(name, _)| (*name).to_owned());
        table.set_header(cells(&alignments, header));
        for column in table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        Self { table, alignments }
    }

    /// Adds a row; control characters in it are escaped.
    pub fn row<T: AsRef<str>>(&mut self, row: impl IntoIterator<Item = T>) {
        let texts = row.into_iter().map(|text| escape(text.as_ref()));
        self.table.add_row(cells(&self.alignments, texts));
    }

    /// The header and each row as a line, behind `indent` spaces.
    pub fn lines(&self, indent: usize) -> impl Iterator<Item = String> {
        self.table.lines().map(move |line| format!("{:indent$}{}", "", line.trim_end()))
    }

    /// The table without a newline at the end.
    pub fn render(&self, indent: usize) -> String {
        self.lines(indent).collect::<Vec<_>>().join("\n")
    }
}

fn cells(alignments: &[Align], texts: impl Iterator<Item = String>) -> Vec<Cell> {
    let cell = |(align, text): (&Align, String)| {
        Cell::new_owned(text).set_alignment(match align {
            Align::Left => CellAlignment::Left,
            Align::Right => CellAlignment::Right,
        })
    };
    alignments.iter().zip(texts).map(cell).collect()
}
