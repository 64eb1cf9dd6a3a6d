//! Patches of values, and of records with siblings.

mod public;
mod siblings;
mod values;

use super::*;
use crate::record::CellBody;

/// The options of a key of one byte, in a keyspace with this limit.
fn limited(record_bytes_max: u32) -> Options {
    Options { record_bytes_max, key_bytes: 1, ..Options::default() }
}

fn plain(value: &str) -> CellBody {
    CellBody::Value(value.to_owned().into())
}

/// Applies a valid `patch`, and checks that a failure leaves the value as it was.
fn patched_with(options: Options, value: &str, patch: &str) -> Result<String, Unapplied> {
    let mut body = plain(value);
    let result = options.apply(Patch::json(patch).unwrap().text(), &mut body);
    assert!(result.is_ok() || body == plain(value), "a failed patch changes the value");
    result.map(|()| String::from_utf8(body.value().unwrap().to_vec()).unwrap())
}

fn patched(value: &str, patch: &str) -> Result<String, Unapplied> {
    patched_with(limited(1 << 20), value, patch)
}
