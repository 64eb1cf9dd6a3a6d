//! Linux-only system calls, with fallbacks for other Unix systems.
//!
//! A build with `ATOLL_PORTABLE=1` takes the fallbacks on Linux too, so that they can be tested there.
//!
//! Invariant: a fallback costs speed, precision or a metric, never durability. Files are synced through the standard library, which uses
//! `F_FULLFSYNC` on macOS.

#![forbid(unsafe_code)]
#![cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "fallbacks ignore hints"))]

mod priority;
pub mod process;
mod tcp;

use std::fs::File;
use std::num::NonZeroU64;
use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub use priority::{cpu_wait, has_yielded, lower_thread_priority, yield_if_low_priority};
pub use tcp::TcpInput;

/// Whether this build uses the features of Linux.
pub const USES_LINUX: bool = cfg!(target_os = "linux") && option_env!("ATOLL_PORTABLE").is_none();

/// A monotonic clock that keeps counting while the machine is suspended, unlike `Instant`. Only differences are meaningful.
///
/// A hypervisor that freezes a virtual machine may stop this clock too.
#[inline]
pub fn boot_time() -> Duration {
    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::Boottime;
    // On macOS this clock includes sleep; `Instant` reads `CLOCK_UPTIME_RAW`, which does not.
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::Monotonic;
    // The conversion fails only for negative times.
    Duration::try_from(clock_gettime(CLOCK)).unwrap_or_default()
}

/// Fills `buffer` from the page cache without blocking; whether that succeeded. The fallback never succeeds.
#[inline]
pub fn read_cached(file: &File, offset: u64, buffer: &mut [u8]) -> bool {
    #[cfg(target_os = "linux")]
    if USES_LINUX {
        let (bytes, flags) = (buffer.len(), rustix::io::ReadWriteFlags::NOWAIT);
        let mut buffers = [std::io::IoSliceMut::new(buffer)];
        return rustix::io::preadv2(file, &mut buffers, offset, flags) == Ok(bytes);
    }
    false
}

/// Hints that a range of `file` will be read soon.
pub fn prefetch(file: &File, offset: u64, bytes: NonZeroU64) {
    #[cfg(target_os = "linux")]
    if USES_LINUX {
        _ = rustix::fs::fadvise(file, offset, Some(bytes), rustix::fs::Advice::WillNeed);
    }
}

/// Drops the clean folios that lie entirely in a range of `file` from the page cache, and ends the read-ahead of this descriptor,
/// so that it reads single pages from now on. Returns whether it did; the fallback does nothing.
pub fn evict(file: &File, offset: u64, bytes: NonZeroU64) -> bool {
    #[cfg(target_os = "linux")]
    if USES_LINUX {
        use rustix::fs::{Advice, fadvise};
        return fadvise(file, 0, None, Advice::Random).is_ok()
            && fadvise(file, offset, Some(bytes), Advice::DontNeed).is_ok();
    }
    false
}

/// Asks the kernel not to coalesce the timers of this thread.
pub fn disable_timer_slack() {
    #[cfg(target_os = "linux")]
    if USES_LINUX {
        _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    }
}

/// Disables transparent huge pages for this process.
pub fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    if USES_LINUX {
        _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// The text of a file in `/proc` or `/sys`.
pub fn read_kernel_file(path: impl AsRef<Path>) -> Option<String> {
    USES_LINUX.then(|| std::fs::read_to_string(path).ok())?
}

/// The number of open file descriptors of this process. Takes time in proportion to it.
pub fn open_files() -> Option<usize> {
    let listed = std::fs::read_dir(if USES_LINUX { "/proc/self/fd" } else { "/dev/fd" });
    // The listing has a descriptor of its own.
    listed.ok()?.count().checked_sub(1)
}
