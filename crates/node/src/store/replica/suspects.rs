//! Files that reads have found damaged.
//!
//! The replica records them and `healing/scrub` verifies them. A file that does not fit in the set is found again by the next
//! scrub cycle or read.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The maximum number of recorded files. A disk with more damaged files is beyond repair.
const FILES_MAX: usize = 256;

/// The damaged files that wait for the scrub.
#[derive(Debug, Default)]
pub struct Suspects {
    files: Mutex<BTreeSet<String>>,
    notify: Notify,
}

impl Suspects {
    /// Records that a read found `file` damaged.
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

    /// Resolves once a new file has been recorded since the previous wait.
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
