//! A bounded queue of log lines, and the thread that writes them.
//!
//! 1. Events append their line to a buffer. If it is full, the line is dropped and counted.
//! 2. The thread takes the whole buffer and writes it, for as long as that takes: a pipe that is not read holds up this
//!    thread alone.
//! 3. What cannot be written (a full disk, a closed pipe) is dropped and counted, too. The next line that can be written says
//!    how many are missing.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tracing_subscriber::fmt::MakeWriter;

/// The queue's capacity: about 5,000 lines, more than a startup or the loss of a datacenter produces.
const QUEUE_BYTES_MAX: usize = 1_024 * 1_024;

/// The longest wait for queued lines at exit. Writing them normally takes less than a millisecond.
const FLUSH_MAX: Duration = Duration::from_millis(200);

/// A queue of log lines waiting to be written. Cheap to clone.
#[derive(Clone)]
pub struct LogQueue {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Signalled when there are lines to write.
    filled: Condvar,
    /// Signalled when all lines have been written or dropped.
    written: Condvar,
}

#[derive(Default)]
struct State {
    lines: Vec<u8>,
    is_writing: bool,
    /// Lines that were dropped, since the start.
    lost: u64,
    /// The number of dropped lines already reported in the log.
    reported: u64,
}

impl LogQueue {
    /// Creates a queue that writes to stderr.
    pub(super) fn to_stderr() -> Self {
        // Duplicate the descriptor: the lock of `io::stderr` would be held for as long as a pipe is full.
        match io::stderr().as_fd().try_clone_to_owned() {
            Ok(stderr) => Self::start(File::from(stderr)),
            // Without a stderr there is no log.
            Err(_) => Self::start(io::sink()),
        }
    }

    /// Creates a queue, and a thread that writes its lines to `out`.
    pub(super) fn start(out: impl Write + Send + 'static) -> Self {
        let shared = Arc::new(Shared::default());
        let queue = Self { shared: shared.clone() };
        let writer = move || shared.write_to(out);
        // Ignore a failure to start the thread. The queue then fills up, and further lines are dropped.
        let _ = std::thread::Builder::new().name("log".to_owned()).spawn(writer);
        queue
    }

    /// Queues a line, or drops it if the queue is full.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.shared.state.lock();
        if state.lines.len() + line.len() > QUEUE_BYTES_MAX {
            state.lost += 1;
            return;
        }
        state.lines.extend_from_slice(line);
        self.shared.filled.notify_one();
    }

    /// Waits until everything is written, for `FLUSH_MAX` at most.
    pub fn drain(&self) {
        let mut state = self.shared.state.lock();
        let is_busy = |state: &mut State| state.is_writing || !state.lines.is_empty();
        // Lines still queued at the timeout are lost.
        let _ = self.shared.written.wait_while_for(&mut state, is_busy, FLUSH_MAX);
    }

    /// Lines that were dropped, since the start.
    pub fn lost_lines(&self) -> u64 {
        self.shared.state.lock().lost
    }
}

impl Shared {
    fn write_to(&self, mut out: impl Write) {
        let mut lines = Vec::new();
        let mut outcome = Ok(());
        loop {
            let missing = self.take(&mut lines, &outcome);
            if missing > 0 {
                tracing::warn!(
                    missing,
                    "the log could not be written for a while: lines are missing"
                );
            }
            if outcome.is_err() {
                // Start with a newline, because the failed write may have left an unterminated line.
                lines.insert(0, b'\n');
            }
            outcome = out.write_all(&lines);
            if outcome.is_err() {
                // This may overcount, because a full disk can accept part of a write.
                self.state.lock().lost += count_lines(&lines);
            }
        }
    }

    /// Waits for lines and takes them all. If the last write succeeded, returns the number of dropped lines not yet reported.
    fn take(&self, lines: &mut Vec<u8>, last_write: &io::Result<()>) -> u64 {
        lines.clear();
        let mut state = self.state.lock();
        state.is_writing = false;
        loop {
            let missing = if last_write.is_ok() { state.lost - state.reported } else { 0 };
            if missing > 0 || !state.lines.is_empty() {
                state.reported += missing;
                state.is_writing = true;
                std::mem::swap(&mut state.lines, lines);
                return missing;
            }
            self.written.notify_all();
            self.filled.wait(&mut state);
        }
    }
}

fn count_lines(text: &[u8]) -> u64 {
    let lines = text.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
    lines.count() as u64
}

/// One line at a time: the formatter writes each event in one call.
impl Write for LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}
