//! How far a load got: a small file that a later run continues from.
//!
//! ```text
//! {"version":2,"cluster":"demo","ca":"91ab…","keyspace":"default","bytes":106543,"xxh3":"5d0c…","manner":"…","rows":512}
//! ```
//!
//! 1. [`ProgressFile::begin`] finds how far an earlier run got, or begins anew.
//! 2. Rows are written in any order; [`Prefix`] knows how many from the first on are done.
//! 3. [`ProgressFile::save`] writes that number down, and [`ProgressFile::finish`] removes the file.
//!
//! Invariants
//! - Every row below the number in the file is durable at the load's level.
//! - The file is locked while a load runs, and is about one content, read in one way, one keyspace and one cluster. A name
//!   says little about a cluster, because a new one can have it; the certificate of its authority tells them apart.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::cli::exit::Error;

#[cfg(test)]
mod tests;

/// Version of the file. In version 1, rows beyond the number were known not to be sent.
const VERSION: u32 = 2;

/// Bytes that are hashed at a time.
const HASH_CHUNK_BYTES: usize = 64 * 1_024;

/// Length of the file. Spaces fill it, so that each save replaces all of it in one write.
const FILE_BYTES: usize = 1_024;

/// What is loaded where. Two loads with the same one are the same load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LoadIdentity {
    /// The cluster.
    pub(super) cluster: String,
    /// Hash of the certificate of its authority.
    #[serde(default)]
    pub(super) ca: String,
    /// The keyspace.
    pub(super) keyspace: String,
    /// The file's content.
    #[serde(flatten)]
    pub(super) content: Fingerprint,
    /// Hash of how it is read: encoding, layout, names.
    #[serde(default)]
    pub(super) manner: String,
    /// The same hash without `--encoding`, as releases up to 0.1.4 saved it when they detected the encoding.
    #[serde(skip)]
    pub(super) manner_detected: String,
}

/// Size and hash of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    bytes: u64,
    xxh3: String,
}

/// The file as it is written.
#[derive(Debug, Serialize, Deserialize)]
struct RawProgress {
    version: u32,
    #[serde(flatten)]
    identity: LoadIdentity,
    rows: u64,
}

/// Where a load begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// With the first row.
    Fresh,
    /// The first `rows` rows are done.
    Resumed { rows: u64 },
    /// With the first row, because the file that was found is about another load.
    Other { why: &'static str },
}

/// The file with the progress of one load.
#[derive(Debug)]
pub(super) struct ProgressFile {
    path: PathBuf,
    file: File,
    identity: LoadIdentity,
}

impl Fingerprint {
    /// Reads all of `source`.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn of(mut source: impl Read) -> io::Result<Self> {
        let (mut hasher, mut bytes) = (Xxh3::new(), 0);
        let mut chunk = vec![0; HASH_CHUNK_BYTES];
        loop {
            let count = source.read(&mut chunk)?;
            if count == 0 {
                return Ok(Self { bytes, xxh3: format!("{:032x}", hasher.digest128()) });
            }
            hasher.update(chunk.get(..count).unwrap_or_default());
            bytes += u64::try_from(count).unwrap_or(u64::MAX);
        }
    }

    /// The hash alone.
    pub(super) fn hash(&self) -> &str {
        &self.xxh3
    }
}

impl ProgressFile {
    /// Finds the progress of an earlier run at `path`, or begins anew.
    ///
    /// # Errors
    /// The file cannot be written, is in use, or is no progress of any load.
    pub(super) fn begin(path: &Path, identity: &LoadIdentity) -> Result<(Self, Start), Error> {
        let opened =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
        let file = opened.map_err(|error| unwritable(path, error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let what = format!("another load uses {}", path.display());
                return Err(Error::usage(
                    what,
                    "wait for its end, or name another file with --progress",
                ));
            }
            Err(TryLockError::Error(error)) => return Err(unwritable(path, error)),
        }
        let start = read(path, &file)?.map_or(Start::Fresh, |found| compare(&found, identity));
        let progress = Self { path: path.to_owned(), file, identity: identity.clone() };
        if !matches!(start, Start::Resumed { .. }) {
            progress.save(0)?;
        }
        Ok((progress, start))
    }

    /// Writes down that all rows below `rows` are durable.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn save(&self, rows: u64) -> Result<(), Error> {
        let raw = RawProgress { version: VERSION, identity: self.identity.clone(), rows };
        let written = serde_json::to_vec(&raw).map_err(io::Error::from).and_then(|mut text| {
            text.resize(FILE_BYTES.max(text.len() + 1) - 1, b' ');
            text.push(b'\n');
            self.file.write_all_at(&text, 0)?;
            self.file.sync_data()
        });
        written.map_err(|error| unwritable(&self.path, error))
    }

    /// Removes the file: all is loaded.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn finish(self) -> Result<(), Error> {
        fs::remove_file(&self.path).map_err(Error::io(format!("remove {}", self.path.display())))
    }

    /// The file.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

fn read(path: &Path, file: &File) -> Result<Option<RawProgress>, Error> {
    let mut text = Vec::new();
    let most = u64::try_from(8 * FILE_BYTES).unwrap_or(u64::MAX);
    file.take(most).read_to_end(&mut text).map_err(|error| unwritable(path, error))?;
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&text).map(Some).map_err(|error| {
        let what = format!("{} is not the progress of a load: {error}", path.display());
        Error::usage(what, "name another file with --progress; nothing was loaded")
    })
}

/// Where this load begins, given what an earlier one has written down.
fn compare(found: &RawProgress, ours: &LoadIdentity) -> Start {
    let theirs = &found.identity;
    let why = if theirs.cluster != ours.cluster || theirs.ca != ours.ca {
        "another cluster"
    } else if theirs.keyspace != ours.keyspace {
        "another keyspace"
    } else if theirs.content != ours.content {
        "other content"
    } else if ![&ours.manner, &ours.manner_detected].contains(&&theirs.manner)
        || found.version != VERSION
    {
        "the same content read in another way"
    } else {
        return Start::Resumed { rows: found.rows };
    };
    Start::Other { why }
}

fn unwritable(path: &Path, error: io::Error) -> Error {
    Error::io(format!("note the progress in {}", path.display()))(error)
}

/// How many rows from the first on are done, when they end in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Prefix {
    done: u64,
    /// Done rows behind the first that is not.
    beyond: BTreeSet<u64>,
}

impl Prefix {
    /// The first `done` rows are done.
    pub(super) fn new(done: u64) -> Self {
        Self { done, beyond: BTreeSet::new() }
    }

    /// Notes that the row at `index` is done.
    pub(super) fn complete(&mut self, index: u64) {
        assert!(index >= self.done, "a row is done once");
        if index > self.done {
            self.beyond.insert(index);
            return;
        }
        self.done += 1;
        while self.beyond.remove(&self.done) {
            self.done += 1;
        }
    }

    /// Rows from the first on that are done.
    pub(super) fn done(&self) -> u64 {
        self.done
    }
}
