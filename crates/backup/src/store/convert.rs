//! Converts the results and errors of `object_store` to those of a store.

use std::error::Error;
use std::io;

use atoll_protocol::time::WallTime;
use object_store::ObjectMeta;

use super::Listed;

pub(super) fn listed(meta: ObjectMeta) -> Listed {
    let micros = meta.last_modified.timestamp_micros().try_into().unwrap_or(0);
    Listed { name: meta.location.into(), bytes: meta.size, modified: WallTime::from_micros(micros) }
}

pub(super) fn unless_absent<T>(result: object_store::Result<T>) -> object_store::Result<Option<T>> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// The error as one line with its root cause, which network errors leave out.
pub(super) fn flatten(error: impl Error + 'static) -> io::Error {
    let text = error.to_string();
    let root = causes(&error).last().map(ToString::to_string).unwrap_or_default();
    let text = if text.contains(&root) { text } else { format!("{text}: {root}") };
    io::Error::other(format!("{:.600}", text.replace(char::is_control, " ")))
}

/// The error and its sources, outermost first.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| cause.source())
}
