//! The lengths of values. Pointers hold them, so a value is read only if it has to be joined.

use std::ops::Range;

use bytes::Bytes;

use super::Engine;
use super::scan::ScanLimit;
use crate::cache::CacheUse;
use crate::error::Error;

/// Keys of a range with the uncompressed lengths of their values, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LengthPage {
    /// The keys with the lengths of their values. This can be empty even if there are more pages.
    pub entries: Vec<(Bytes, u64)>,
    /// The start of the next page; `None` when the range is exhausted.
    pub next: Option<Vec<u8>>,
}

impl Engine {
    /// The length of the value of `key`; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`get`](Engine::get).
    pub fn length(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        Ok(self.store.view(&tree).find(key, CacheUse::Bypass)?.map(|payload| payload.len()))
    }

    /// Like [`scan_digests`](Engine::scan_digests), with lengths instead of digests.
    ///
    /// # Errors
    /// As [`scan_digests`](Engine::scan_digests).
    pub fn scan_lengths(&self, range: Range<&[u8]>, limit: ScanLimit) -> Result<LengthPage, Error> {
        self.store.health.check_readable()?;
        let tree = self.store.tree.load_full();
        let view = self.store.view(&tree);
        let page = view.walk(range, limit, &|_| true, |stack, key, fetch| {
            let length: Option<u64> = match stack.lone_payload() {
                Some(payload) => Some(payload.len()),
                None => stack
                    .resolve(key, view.merge, fetch)?
                    .into_value()
                    .map(|value| value.len() as u64),
            };
            Ok(length.map(|length| (size_of::<u64>(), length)))
        })?;
        let (entries, next) = page.into_entries();
        Ok(LengthPage { entries, next })
    }
}
