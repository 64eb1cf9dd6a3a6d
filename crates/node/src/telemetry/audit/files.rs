//! The files of the audit log: numbered segments with one JSON record per line.
//!
//! Invariants
//! - Each stream has its own size limit, so clients and strangers cannot displace the records of admins.
//! - A segment is never appended to after a restart or an error, so only its end can be torn.
//! - Old segments are removed only after a successful write.

use std::io::{self, ErrorKind};

use atoll_protocol::collections::{VecMap, sort};
use atoll_storage::{Disk, DiskFile, OpenHow};

use crate::mutants::{Mutant, seeded_bug};

const FOLDER: &str = "audit";

/// A segment is closed at this size: about 2,000 actions.
pub(super) const SEGMENT_BYTES: u64 = 1 << 20;

/// Each file counts as at least this many bytes towards its stream's size limit, which bounds the number of files.
const SEGMENT_BYTES_MIN: u64 = 16 << 10;

/// A category of audit records. Each has its own numbered files (segments) and its own size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stream {
    Admin,
    Client,
    Denied,
}

/// Appends audit records to the current file of each stream.
#[derive(Default)]
pub(super) struct Writer {
    open: VecMap<Stream, Segment>,
}

struct Segment {
    path: String,
    file: Box<dyn DiskFile>,
    length: u64,
}

impl Stream {
    pub(super) const ALL: [Self; 3] = [Self::Admin, Self::Client, Self::Denied];

    pub(super) fn bytes_max(self) -> u64 {
        SEGMENT_BYTES * if self == Self::Admin { 64 } else { 16 }
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Admin => "admin-",
            Self::Client => "client-",
            Self::Denied => "denied-",
        }
    }

    pub(super) fn path(self, number: u64) -> String {
        format!("{FOLDER}/{}{number:08}.jsonl", self.prefix())
    }

    /// The numbers of its segments, newest first.
    pub(super) fn segments(self, disk: &dyn Disk) -> io::Result<Vec<u64>> {
        let names: Vec<String> = match disk.list(FOLDER) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            names => names?,
        };
        let number =
            |name: &String| name.strip_prefix(self.prefix())?.strip_suffix(".jsonl")?.parse().ok();
        let mut numbers: Vec<u64> = names.iter().filter_map(number).collect();
        sort::by(&mut numbers, |a, b| b.cmp(a));
        Ok(numbers)
    }

    fn remove_oldest(self, disk: &dyn Disk) -> io::Result<()> {
        let mut bytes = SEGMENT_BYTES;
        for number in self.segments(disk)?.into_iter().skip(1) {
            let path = self.path(number);
            let length: io::Result<u64> =
                disk.open(&path, OpenHow::Read).and_then(|file| file.len());
            bytes += length.unwrap_or(0).max(SEGMENT_BYTES_MIN);
            if bytes > self.bytes_max() {
                disk.remove(&path)?;
            }
        }
        Ok(())
    }
}

impl Writer {
    /// Appends whole lines durably. After an error, the caller repeats them.
    pub(super) fn append(
        &mut self,
        disk: &dyn Disk,
        stream: Stream,
        lines: &[u8],
    ) -> io::Result<()> {
        let mut segment: Segment = match self.open.remove(&stream) {
            Some(segment) if segment.is_usable(disk) => segment,
            _ => Segment::create(disk, stream)?,
        };
        if let Err(error) = segment.write(disk, lines) {
            // Undo the partial write. If that fails too, readers skip the torn and repeated lines.
            let _ = match segment.length {
                0 => disk.remove(&segment.path),
                length => segment.file.set_len(length),
            };
            return Err(error);
        }
        if segment.length == 0
            && let Err(error) = stream.remove_oldest(disk)
        {
            tracing::warn!(%error, "cannot remove old audit files");
        }
        segment.length += lines.len() as u64;
        self.open.insert(stream, segment);
        Ok(())
    }
}

impl Segment {
    fn create(disk: &dyn Disk, stream: Stream) -> io::Result<Self> {
        disk.create_dir(FOLDER)?;
        let newest = stream.segments(disk)?.first().copied().unwrap_or(0);
        let path = stream.path(newest.saturating_add(1));
        Ok(Self { file: disk.open(&path, OpenHow::Create)?, path, length: 0 })
    }

    /// Whether the segment has room, and an operator has not moved or truncated it.
    fn is_usable(&self, disk: &dyn Disk) -> bool {
        let length: io::Result<u64> =
            disk.open(&self.path, OpenHow::Read).and_then(|file| file.len());
        self.length < SEGMENT_BYTES && length.is_ok_and(|length| length == self.length)
    }

    fn write(&self, disk: &dyn Disk, lines: &[u8]) -> io::Result<()> {
        let written = transfer(lines.len(), |done| {
            self.file.write_at(self.length + done as u64, lines.split_at(done).1)
        })?;
        if written < lines.len() {
            return Err(ErrorKind::WriteZero.into());
        }
        if !seeded_bug(Mutant::AuditNotSynced) {
            self.file.sync_data().map_err(io::Error::other)?;
        }
        if self.length == 0 {
            disk.sync_dir(FOLDER).map_err(io::Error::other)?;
        }
        Ok(())
    }
}

/// The contents of a segment.
pub(super) fn read(disk: &dyn Disk, path: &str) -> io::Result<Vec<u8>> {
    let file: Box<dyn DiskFile> = disk.open(path, OpenHow::Read)?;
    let length = file.len()?;
    if length > Stream::Admin.bytes_max() {
        return Err(ErrorKind::FileTooLarge.into());
    }
    let mut bytes: Vec<u8> = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    let count =
        transfer(bytes.len(), |done| file.read_at(done as u64, bytes.split_at_mut(done).1))?;
    bytes.truncate(count);
    Ok(bytes)
}

/// Repeats a short or interrupted read or write until it is complete or makes no progress.
fn transfer(length: usize, mut step: impl FnMut(usize) -> io::Result<usize>) -> io::Result<usize> {
    let mut done: usize = 0;
    while done < length {
        match step(done) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}
