//! Reads rows from JSON.
//!
//! ```text
//! stream.rs    walks the document with serde_json, one row at a time
//! rows.rs      turns an object, an array or a map entry into a row
//! shape.rs     detects the structure of the document
//! exports.rs   removes the type wrappers of DynamoDB, MongoDB and Consul
//! members.rs   the fields of one object, unparsed
//! compact.rs   the bytes that are stored
//! ```
//!
//! Invariants
//! - A stored value keeps all digits and the order of its fields; only whitespace is removed.
//! - A syntax error rejects one line of JSON Lines, and fails any other document.

use std::io::BufRead;

use crate::error::Stop;
use crate::ledger::Ledger;
use crate::lines::Lines;

mod stream;
mod rows;
mod shape;
mod exports;
mod members;
mod compact;

use rows::Rows;
pub(crate) use shape::{Shape, nested_rows, shapes, starts_validly};

/// Reports every row of `text` to `ledger`.
pub(crate) fn read(text: impl BufRead, shape: Shape, ledger: &mut Ledger<'_>) -> Result<(), Stop> {
    match shape {
        Shape::Lines => {
            let mut lines = Lines::new(text, ledger.limits.text_bytes);
            let mut rows = Rows::new(ledger);
            while let Some(line) = lines.next()? {
                if !line.trim_ascii().is_empty() {
                    rows.element(lines.number, line.trim_ascii_end())?;
                }
            }
            Ok(())
        }
        Shape::DetectedMap => {
            ledger.note("warning: the text is one object; each of its fields is loaded as a row");
            match stream::read(text, shape, Rows::new(ledger)) {
                // It may be JSON Lines with a damaged first line.
                Err(Stop::Syntax { .. }) => Err(Stop::Mismatch),
                result => result,
            }
        }
        Shape::Stream | Shape::Scan | Shape::Nested | Shape::Map => {
            stream::read(text, shape, Rows::new(ledger))
        }
    }
}
