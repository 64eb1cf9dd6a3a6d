//! Writes the entries of concurrent callers together, so that a burst of peer handshakes needs few fsyncs.
//!
//! Invariant: a caller returns only after a write with its entry has finished, even if another caller is cancelled.

use parking_lot::Mutex;

pub(super) struct GroupCommit<T> {
    queue: Mutex<Queue<T>>,
    writer: tokio::sync::Mutex<()>,
}

struct Queue<T> {
    /// How many entries were written before those that are `waiting`.
    written: usize,
    waiting: Vec<T>,
}

impl<T: Clone> GroupCommit<T> {
    pub(super) fn new() -> Self {
        let queue = Mutex::new(Queue { written: 0, waiting: Vec::new() });
        Self { queue, writer: tokio::sync::Mutex::default() }
    }

    /// Calls `write` with `entry` and all others that wait, unless another caller writes it first.
    pub(super) async fn commit<F: Future<Output = ()>>(
        &self,
        entry: T,
        write: impl FnOnce(Vec<T>) -> F,
    ) {
        let number = {
            let mut queue = self.queue.lock();
            queue.waiting.push(entry);
            queue.written + queue.waiting.len()
        };
        let _alone = self.writer.lock().await;
        if self.queue.lock().written >= number {
            return;
        }
        let group = self.queue.lock().waiting.clone();
        let count = group.len();
        write(group).await;
        let mut queue = self.queue.lock();
        queue.waiting.drain(..count);
        queue.written += count;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn waiting_entries_share_a_write_and_survive_a_cancelled_one() {
        let (commits, groups) = (&GroupCommit::new(), &Mutex::new(Vec::<Vec<u8>>::new()));
        assert!(commits.commit(0, |_| std::future::pending()).now_or_never().is_none());
        let write = |group| async move {
            tokio::task::yield_now().await;
            groups.lock().push(group);
        };
        let callers = (1..5).map(|entry| async move {
            commits.commit(entry, write).await;
            assert!(groups.lock().concat().contains(&entry));
        });
        join_all(callers).await;
        assert_eq!(*groups.lock(), [vec![0, 1], vec![2, 3, 4]]);
    }
}
