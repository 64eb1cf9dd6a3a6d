//! Compresses bundles with zstd. Each is compressed on its own, so no state carries over between keyspaces.

use std::cell::RefCell;

use atoll_protocol::collections::VecMap;
use atoll_protocol::wan::{BODY_BYTES_MAX, Bundle, Codec, Scope};
use parking_lot::Mutex;
use zstd::zstd_safe::{CCtx, DCtx, compress_bound, get_frame_content_size};

/// The zstd compression level. It is the fastest regular one, because compression runs on the request threads.
const LEVEL: i32 = 1;

/// The minimum size of a body that is compressed. For a shorter one, the zstd header costs more than compression saves.
const BODY_BYTES_MIN: usize = 96;

/// A body is sent compressed only if that saves at least 1/32 of its size.
const SAVING_MIN: usize = 32;

/// After this many consecutive incompressible bundles of a scope (such as a keyspace), only one bundle in this many is tried.
const FAILURES_MAX: u32 = 8;

/// Compresses the traffic to one datacenter. Several threads can use it at the same time.
#[derive(Default)]
pub(super) struct Compressor {
    /// The zstd contexts that are free for reuse.
    contexts: Mutex<Vec<CCtx<'static>>>,
    /// For each scope (such as a keyspace), the number of bundles since the last one that compressed well.
    failures: Mutex<VecMap<Scope, u32>>,
}

impl Compressor {
    /// Compresses the body of `bundle` if its scope allows that and enough bytes are saved.
    pub(super) fn compress(&self, scope: Scope, bundle: &mut Bundle) {
        let length = bundle.body.len();
        if scope == Scope::Mixed || length < BODY_BYTES_MIN {
            return;
        }
        let attempt = self.failures.lock().get(&scope).map_or(1, |count| count.wrapping_add(1));
        if attempt > FAILURES_MAX && !attempt.is_multiple_of(FAILURES_MAX) {
            return self.count_failure(scope);
        }
        let mut context = self.contexts.lock().pop().unwrap_or_default();
        let mut compressed = Vec::with_capacity(compress_bound(length));
        let result = context.compress(&mut compressed, &bundle.body, LEVEL);
        self.contexts.lock().push(context);
        if result.is_ok_and(|size| size <= length - length / SAVING_MIN) {
            self.failures.lock().remove(&scope);
            // Free the spare capacity, because flow control limits only the length of queued bundles, not their allocations.
            compressed.shrink_to_fit();
            bundle.body = compressed.into();
            bundle.header.codec = Some(Codec::Zstd);
        } else {
            self.count_failure(scope);
        }
    }

    fn count_failure(&self, scope: Scope) {
        let mut failures = self.failures.lock();
        let count: &mut u32 = failures.entry(scope).or_default();
        *count = count.wrapping_add(1);
    }
}

/// Decompresses the body of `bundle`; `None` if it is malformed or too large.
pub(super) fn decompress(mut bundle: Bundle) -> Option<Bundle> {
    thread_local! {
        static CONTEXT: RefCell<DCtx<'static>> = RefCell::default();
    }
    if bundle.header.codec.take().is_some() {
        let size = usize::try_from(get_frame_content_size(&bundle.body).ok()??).ok();
        let mut body = Vec::with_capacity(size.filter(|size| *size <= BODY_BYTES_MAX)?);
        CONTEXT.with_borrow_mut(|context| context.decompress(&mut body, &bundle.body)).ok()?;
        bundle.body = body.into();
    }
    Some(bundle)
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::KeyspaceId;

    use super::*;

    fn is_compressed(compressor: &Compressor, scope: Scope, body: &[u8]) -> bool {
        let mut bundle = Bundle::default();
        bundle.body = body.to_vec().into();
        compressor.compress(scope, &mut bundle);
        assert_eq!(decompress(bundle.clone()).unwrap().body, body);
        bundle.body.len() < body.len()
    }

    #[test]
    fn mixed_and_incompressible_data_is_skipped() {
        let compressor = Compressor::default();
        let [photos, carts] = [1, 2].map(|id| Scope::Keyspace(KeyspaceId(id)));
        let noise: Vec<u8> = (0..=255).collect();
        assert!(!is_compressed(&compressor, Scope::Mixed, &[7; 500]));
        assert!((0..FAILURES_MAX).all(|_| !is_compressed(&compressor, photos, &noise)));
        assert!(is_compressed(&compressor, carts, &[7; 500]), "keyspaces are independent");
        let resumed = (1..).find(|_| is_compressed(&compressor, photos, &[7; 500]));
        assert_eq!(resumed, Some(FAILURES_MAX));
    }

    #[test]
    fn a_body_that_expands_beyond_the_limit_is_rejected() {
        let mut bundle = Bundle::default();
        bundle.body = vec![0; BODY_BYTES_MAX + 1].into();
        Compressor::default().compress(Scope::Internal, &mut bundle);
        assert_eq!(decompress(bundle), None);
    }
}
