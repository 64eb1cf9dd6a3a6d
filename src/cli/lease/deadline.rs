//! The pipe on which the holder tells its supervisor when the lease ends.
//!
//! A message is a reading of `boot_time`, which all processes of a machine share, in nanoseconds. Writes of that size are atomic.
//!
//! Invariant: the supervisor's deadline is never later than the holder's.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use atoll_client::Lease;
use atoll_platform::boot_time;
use rustix::fs::OFlags;
use rustix::io::{FdFlags, fcntl_setfd, ioctl_fionbio};
use tokio::time::sleep;

/// How often the pipe and the clock are read. Tokio's timers stop while the machine is suspended.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The holder's side.
pub(super) struct Announcer {
    writer: PipeWriter,
    /// Child processes inherit this end only, so the pipe closes when the holder dies.
    reader: PipeReader,
}

/// The supervisor's side.
pub(super) struct Deadline {
    pipe: File,
    until: Duration,
    /// Whether the holder has died.
    is_abandoned: bool,
}

impl Announcer {
    pub(super) fn new() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        ioctl_fionbio(&writer, true)?;
        ioctl_fionbio(&reader, true)?;
        fcntl_setfd(&reader, FdFlags::empty())?;
        Ok(Self { writer, reader })
    }

    /// The argument of [`Deadline::open`] in a child process.
    pub(super) fn descriptor(&self) -> RawFd {
        self.reader.as_raw_fd()
    }

    pub(super) fn announce(&mut self, lease: &Lease) {
        // The clock is read first, so a delay shortens the result.
        let until = boot_time() + lease.remaining();
        let nanos = u64::try_from(until.as_nanos()).unwrap_or(0);
        // The pipe fills up only if the supervisor is stopped, which then keeps an earlier deadline.
        _ = self.writer.write(&nanos.to_le_bytes());
    }
}

impl Deadline {
    pub(super) fn open(descriptor: RawFd) -> io::Result<Self> {
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let path = format!("/dev/fd/{descriptor}");
        let pipe = File::options().read(true).custom_flags(flags).open(path)?;
        Ok(Self { pipe, until: Duration::ZERO, is_abandoned: false })
    }

    /// The time until only `margin` remains of the lease.
    pub(super) fn left(&mut self, margin: Duration) -> Duration {
        let mut message = [0; size_of::<u64>()];
        loop {
            match self.pipe.read_exact(&mut message) {
                Ok(()) => self.until = Duration::from_nanos(u64::from_le_bytes(message)),
                Err(error) => {
                    self.is_abandoned = error.kind() != io::ErrorKind::WouldBlock;
                    return self.until.saturating_sub(boot_time() + margin);
                }
            }
        }
    }

    /// Whether the holder is alive, and more than `margin` remains.
    pub(super) fn is_held(&mut self, margin: Duration) -> bool {
        !self.left(margin).is_zero() && !self.is_abandoned
    }

    /// Waits until the holder has died, or at most `margin` remains.
    pub(super) async fn ending(&mut self, margin: Duration) {
        while self.is_held(margin) {
            sleep(self.left(margin).min(RECHECK_INTERVAL)).await;
        }
    }

    /// Waits until at most `margin` remains.
    pub(super) async fn expiring(&mut self, margin: Duration) {
        while !self.left(margin).is_zero() {
            sleep(self.left(margin).min(RECHECK_INTERVAL)).await;
        }
    }
}
