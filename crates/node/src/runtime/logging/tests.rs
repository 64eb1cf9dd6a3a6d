use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use super::LogQueue;
use super::repeats::{BURST, Kind, PAUSE};

/// A writer that blocks in each write until the test supplies its outcome.
struct Pipe {
    written: Arc<Mutex<Vec<u8>>>,
    begun: SyncSender<()>,
    outcomes: Receiver<io::Result<()>>,
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.begun.send(()).unwrap();
        self.outcomes.recv().unwrap()?;
        self.written.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_stalled_log_loses_lines_and_holds_up_no_writer() {
    let written = Arc::new(Mutex::new(Vec::new()));
    let ((begun, begins), (decide, outcomes)) = (sync_channel(0), sync_channel(0));
    let queue = LogQueue::start(Pipe { written: written.clone(), begun, outcomes });
    queue.push(b"first\n");
    begins.recv().unwrap();
    let line = [b"x".repeat(99), b"\n".to_vec()].concat();
    for _ in 0..20_000 {
        queue.push(&line);
    }
    let lost = queue.lost_lines();
    assert!((9_000..11_000).contains(&lost), "{lost}");
    queue.drain();
    assert!(written.lock().is_empty());
    decide.send(Ok(())).unwrap();
    begins.recv().unwrap();
    decide.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
    // The queue is empty, and every line was either written or counted.
    queue.push(b"last\n");
    begins.recv().unwrap();
    decide.send(Ok(())).unwrap();
    queue.drain();
    assert_eq!(queue.lost_lines(), 20_000);
    assert_eq!(*written.lock(), b"first\n\nlast\n");
}

#[test]
fn a_kind_of_line_has_a_burst_and_then_a_pace() {
    let mut kind = Kind::default();
    let at = |seconds: u64| MonoTime::from_nanos(seconds * 1_000_000_000);
    let lines =
        |kind: &mut Kind, now| (0..1_000).filter_map(|_| kind.admit(now)).collect::<Vec<_>>();
    assert_eq!(lines(&mut kind, at(0)), vec![0; BURST as usize]);
    assert_eq!(lines(&mut kind, at(0).after(PAUSE)), [1_000 - u64::from(BURST)]);
    assert!(lines(&mut kind, at(0).after(PAUSE * 2 - Duration::from_nanos(1))).is_empty());
    assert_eq!(lines(&mut kind, at(3_600)).len(), BURST as usize);
}
