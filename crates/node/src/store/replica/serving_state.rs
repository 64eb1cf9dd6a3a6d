//! The serving state. A replica serves reads only after its peers have confirmed its data directory (`healing/data_dir`).

use std::sync::atomic::Ordering;

use atoll_protocol::directory::ServingState;
use atoll_protocol::time::MonoTime;

use super::{Inner, ReadSource, Replica, ReplicaError};

impl Replica {
    /// Whether this replica answers reads.
    pub fn standing(&self) -> ServingState {
        self.inner.standing()
    }

    /// Sets the serving state, and wakes the reads that wait for it to be decided.
    pub fn set_standing(&self, standing: ServingState) {
        self.inner.standing.store(standing as u8, Ordering::Release);
        if standing != ServingState::Undecided {
            self.inner.decided.notify_waiters();
        }
    }

    /// Waits until the serving state is decided, shortly after startup.
    pub async fn decided(&self, deadline: MonoTime) {
        if self.standing() != ServingState::Undecided {
            return;
        }
        let decided = self.inner.decided.notified();
        tokio::pin!(decided);
        decided.as_mut().enable();
        if self.standing() == ServingState::Undecided {
            // Ignore a timeout, because the caller checks the serving state afterwards.
            let _ = self.inner.env.until(deadline, decided).await;
        }
    }

    /// Checks that the replica serves reads.
    ///
    /// # Errors
    /// [`ReplicaError::Filling`], [`ReplicaError::NotInMemory`] as for [`read`](Replica::read).
    pub fn check_standing(&self, reach: ReadSource) -> Result<(), ReplicaError> {
        match self.standing() {
            ServingState::Serving => Ok(()),
            ServingState::Undecided if reach == ReadSource::Memory => {
                Err(ReplicaError::NotInMemory)
            }
            ServingState::Undecided | ServingState::Filling | ServingState::Unconfirmed => {
                Err(ReplicaError::Filling)
            }
        }
    }
}

impl Inner {
    pub(super) fn standing(&self) -> ServingState {
        match self.standing.load(Ordering::Acquire) {
            of if of == ServingState::Undecided as u8 => ServingState::Undecided,
            of if of == ServingState::Serving as u8 => ServingState::Serving,
            of if of == ServingState::Unconfirmed as u8 => ServingState::Unconfirmed,
            _ => ServingState::Filling,
        }
    }
}
