//! One page of a scan or a query.

use atoll_client::{Error, Failure, Invalid, Item, Keyspace, Scan};
use atoll_protocol::scan::{CursorError, Order};
use schemars::JsonSchema;
use serde::Serialize;

use super::json::{Value, text_or_base64, values_of};
use super::params::{Options, ScanOptions};
use super::problem::{Code, Problem};
use super::reply::Reply;

/// A page of a scan or a query.
#[derive(Serialize, JsonSchema)]
pub(super) struct Page {
    /// A scan sorts them only within a group. May be empty although there is a cursor.
    items: Vec<PageItem>,
    /// Pass it to get the next page; null at the end.
    cursor: Option<String>,
}

/// A key with its values.
#[derive(Serialize, JsonSchema)]
struct PageItem {
    /// The key, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The key in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// More than one are siblings. Absent with `keys_only`.
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Value>>,
    /// The context for the next write of the key. Absent with `keys_only`.
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
}

pub(super) async fn serve(keyspace: Keyspace, options: &Options) -> Result<Reply, Problem> {
    let ScanOptions { prefix, from, to, segment, .. } = &options.scan;
    let scan = keyspace.scan().prefix(prefix).from(from).to(to).segment(segment.index, segment.of);
    page(scan, options).await
}

/// Reads a page of `scan`, with the options that scans and queries share.
pub(super) async fn page(mut scan: Scan, options: &Options) -> Result<Reply, Problem> {
    let ScanOptions { limit, cursor, is_keys_only, values_min, order, .. } = &options.scan;
    let is_keys_only = *is_keys_only && *values_min == 0;
    if *order == Order::Reverse {
        scan = scan.reverse();
    }
    if let Some(level) = options.level {
        scan = scan.level(level);
    }
    if let Some(timeout) = options.timeout {
        scan = scan.deadline(timeout);
    }
    if let Some(limit) = limit {
        scan = scan.page_size(*limit);
    }
    if let Some(cursor) = cursor {
        scan = scan.after(cursor.clone());
    }
    let scan = if is_keys_only { scan.keys_only() } else { scan.with_types() };
    let page = scan.page().await.map_err(problem_of)?;
    let item = |item: &Item| {
        options.types.check(item.key(), item.versions())?;
        let (key, key_base64) = text_or_base64(item.key());
        let found = (!is_keys_only).then(|| item.versions());
        Ok(PageItem {
            key,
            key_base64,
            values: found.map(values_of),
            context: found.map(|found| found.context().to_base64url()),
        })
    };
    Ok(Reply::json(&Page {
        items: page
            .items()
            .iter()
            .filter(|item| item.versions().values().len() >= *values_min)
            .map(item)
            .collect::<Result<_, Problem>>()?,
        cursor: page.cursor().map(ToString::to_string),
    }))
}

/// The released wire format carries cursor errors as text.
fn problem_of(error: Error) -> Problem {
    let (damaged, foreign) = (CursorError::Damaged, CursorError::OtherScan);
    let of_cursors = [damaged.to_string(), foreign.to_string(), foreign.for_query()];
    match error.failure() {
        Some(Failure::Invalid(Invalid::Message { detail }))
            if of_cursors.iter().any(|text| detail.starts_with(text.as_str())) =>
        {
            Problem::new(Code::TokenMismatch, detail)
        }
        _ => error.into(),
    }
}
