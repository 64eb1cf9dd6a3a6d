//! The file formats of `atoll load` and `atoll export`. Needs neither a cluster nor a clock.
//!
//! ```text
//! input ─▶ text ─▶ layout ─▶ table, json or redis ─▶ ledger ─▶ the caller
//! bytes    UTF-8   format    rows                    counts
//! ```
//!
//! Invariants
//! - Every row is valid, rejected or skipped. A reader that cannot find the next row refuses the whole input.
//! - No data is dropped unless an option accepts that.
//! - An explicit option overrides detection. Only a byte order mark overrides an option.
//! - What an [`Exporter`] writes, a [`Source`] reads back unchanged.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod source;
mod repeats;
mod rejects;
mod layout;
mod header;
mod table;
mod records;
mod json;
mod text;
mod input;
mod redis;
mod export;
mod lines;
mod ledger;
mod target;
mod options;
mod row;
mod error;

#[cfg(test)]
mod tests;

pub use error::Error;
pub use export::{AtomicFile, ExportError, ExportFormat, Exporter, readable};
pub use input::{Input, Lasting, has_extension};
pub use ledger::{Counts, Skip};
pub use options::{
    Charset, Extra, FieldEncoding, Format, Header, Limits, LoadOptions, Losses, Options, ValueField,
};
pub use row::{ExpiringValue, More, Row};
pub use source::Source;
pub use target::Target;
