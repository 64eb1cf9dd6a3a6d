//! Files that reads have found damaged.
//!
//! The replica notes them, `healing/scrub` takes and checks them. A file for which there is no room is found by the scrub's next
//! cycle, or by the next read.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Most files that are noted: a disk with damage in more is lost.
const FILES_MAX: usize = 256;

/// Damaged files, from reads to the scrub.
#[derive(Debug, Default)]
pub struct Suspects {
    files: Mutex<BTreeSet<String>>,
    notify: Notify,
}

impl Suspects {
    /// A read has found `file` damaged.
    pub fn note(&self, file: &str) {
        let mut files = self.files.lock();
        if files.len() < FILES_MAX && !files.contains(file) {
            files.insert(file.to_owned());
            self.notify.notify_one();
        }
    }

    /// The files noted since the last call.
    pub fn take(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.files.lock())
    }

    /// Resolves once a file was noted since this was last waited for.
    pub async fn noted(&self) {
        self.notify.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::{FILES_MAX, Suspects};

    #[test]
    fn files_are_noted_once_and_bounded() {
        let suspects = Suspects::default();
        assert!(suspects.noted().now_or_never().is_none());
        suspects.note("000001.sst");
        suspects.note("000001.sst");
        assert!(suspects.noted().now_or_never().is_some());
        assert!(suspects.noted().now_or_never().is_none(), "it is told once");
        assert_eq!(suspects.take().into_iter().collect::<Vec<_>>(), ["000001.sst"]);
        (0..2 * FILES_MAX).for_each(|number| suspects.note(&number.to_string()));
        assert_eq!(suspects.take().len(), FILES_MAX);
        assert!(suspects.take().is_empty());
    }
}
