//! Whether this replica answers reads: not before the other nodes have said that its data directory is whole (`healing/data_dir`).

use std::sync::atomic::Ordering;

use atoll_protocol::directory::Standing;
use atoll_protocol::time::MonoTime;

use super::{Reach, Replica, ReplicaError};

impl Replica {
    /// Whether this replica answers reads.
    pub fn standing(&self) -> Standing {
        match self.inner.standing.load(Ordering::Acquire) {
            of if of == Standing::Undecided as u8 => Standing::Undecided,
            of if of == Standing::Serving as u8 => Standing::Serving,
            of if of == Standing::Unconfirmed as u8 => Standing::Unconfirmed,
            _ => Standing::Filling,
        }
    }

    /// From now on answers reads, or not.
    pub fn set_standing(&self, standing: Standing) {
        self.inner.standing.store(standing as u8, Ordering::Release);
        if standing != Standing::Undecided {
            self.inner.decided.notify_waiters();
        }
    }

    /// Waits until it is decided whether reads are answered, which takes a moment after a start.
    pub async fn decided(&self, deadline: MonoTime) {
        if self.standing() != Standing::Undecided {
            return;
        }
        let decided = self.inner.decided.notified();
        tokio::pin!(decided);
        decided.as_mut().enable();
        if self.standing() == Standing::Undecided {
            // At the deadline it may still be undecided: the caller checks.
            let _ = self.inner.env.until(deadline, decided).await;
        }
    }

    /// Whether reads are answered.
    ///
    /// # Errors
    /// [`ReplicaError::Filling`], [`ReplicaError::NotInMemory`] as for [`read`](Replica::read).
    pub fn check_standing(&self, reach: Reach) -> Result<(), ReplicaError> {
        match self.standing() {
            Standing::Serving => Ok(()),
            Standing::Undecided if reach == Reach::Memory => Err(ReplicaError::NotInMemory),
            Standing::Undecided | Standing::Filling | Standing::Unconfirmed => {
                Err(ReplicaError::Filling)
            }
        }
    }
}
