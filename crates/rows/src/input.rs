//! Where the rows come from: a file, standard input or a pipe, compressed or not.
//!
//! 1. A pipe, or the parts of a Redis directory, are copied to an unnamed temporary file.
//! 2. The first bytes tell gzip and zstd; other containers are refused by name.
//! 3. Every pass begins with [`Input::open`], on the file that was opened first: whatever takes its name meanwhile is not
//!    read.

use std::fs::{File, Metadata};
use std::io::{self, BufReader, Cursor, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flate2::read::MultiGzDecoder;

use crate::error::{Error, is_stdin, refused, unreadable};
use crate::redis;

/// Bytes that are checked for a container's signature and binary content.
const SIGNATURE_BYTES: u64 = 512;

/// Bytes that are read at a time.
const BUFFER_BYTES: usize = 64 * 1_024;

/// Beginnings of files that hold no rows as text: what they are, and what to do instead.
const CONTAINERS: [(&[u8], &str, &str); 8] = [
    (b"PK\x03\x04", "a workbook or a ZIP archive", "save the sheet as CSV, or unpack the archive"),
    (b"\xd0\xcf\x11\xe0", "an old workbook", "save the sheet as CSV"),
    (b"BZh", "compressed with bzip2", "use a pipe: bzcat FILE | atoll load -"),
    (b"\xfd7zXZ", "compressed with xz", "use a pipe: xzcat FILE | atoll load -"),
    (b"\x04\x22\x4d\x18", "compressed with lz4", "use a pipe: lz4cat FILE | atoll load -"),
    (b"PAR1", "a Parquet file", "export it as CSV or JSON Lines"),
    (b"SQLite format 3", "an SQLite database", "export the table as CSV"),
    (b"PGDMP", "a dump of pg_restore", "export the table with COPY"),
];

/// An input that can be read repeatedly.
#[derive(Debug)]
pub struct Input {
    path: PathBuf,
    content: Content,
    compression: Compression,
    lasting: Lasting,
}

#[derive(Debug)]
enum Content {
    File(File),
    Memory(Bytes),
}

/// Whether a later run can read the same again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lasting {
    /// It is a file.
    File,
    /// It is a temporary copy.
    Once,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Compression {
    None,
    Gzip,
    Zstd,
}

impl Input {
    /// Opens `path`, and reads it to its end if it can be read only once.
    ///
    /// # Errors
    /// It cannot be read, or is of a kind that has no rows.
    pub fn begin(path: &Path) -> Result<Self, Error> {
        let opened = if is_stdin(path) {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            File::open(path)
        };
        let mut file = opened.map_err(|error| unreadable(path, &error))?;
        let kind = file.metadata().map_err(|error| unreadable(path, &error))?;
        if kind.is_dir() {
            let parts = redis::open_directory(path).map_err(|stop| stop.about(path))?;
            return Self::new(path, Content::File(copy(parts)?), Lasting::Once);
        }
        let is_whole = kind.is_file() && file.stream_position().is_ok_and(|at| at == 0);
        let lasting = if is_whole && !is_stdin(path) { Lasting::File } else { Lasting::Once };
        if !is_whole {
            file = copy(vec![file])?;
        }
        Self::new(path, Content::File(file), lasting)
    }

    /// An input in memory, which messages call `name`.
    ///
    /// # Errors
    /// It is a container that has no rows.
    pub fn from_bytes(name: &Path, content: Bytes) -> Result<Self, Error> {
        Self::new(name, Content::Memory(content), Lasting::Once)
    }

    /// Whether a later run can read the same input again.
    pub fn lasting(&self) -> Lasting {
        self.lasting
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn is_same_file(&self, other: &Metadata) -> bool {
        let Content::File(file) = &self.content else { return false };
        file.metadata().is_ok_and(|own| (own.dev(), own.ino()) == (other.dev(), other.ino()))
    }

    /// The first `length` bytes, decompressed.
    pub(crate) fn head(&self, length: u64) -> Result<Vec<u8>, Error> {
        let mut head = Vec::new();
        let read = self.open().and_then(|bytes| bytes.take(length).read_to_end(&mut head));
        read.map(|_| head).map_err(|error| unreadable(&self.path, &error))
    }

    fn new(path: &Path, content: Content, lasting: Lasting) -> Result<Self, Error> {
        let mut input =
            Self { path: path.to_owned(), content, compression: Compression::None, lasting };
        let head = input.head(SIGNATURE_BYTES)?;
        // A key or a title may start with the letters of a signature.
        let is_binary =
            head.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
        let container = CONTAINERS.iter().find(|(magic, ..)| is_binary && head.starts_with(magic));
        if let Some((_, what, fix)) = container {
            return Err(refused(path, &format!("is {what}"), fix));
        }
        input.compression = match head.as_slice() {
            [0x1f, 0x8b, ..] => Compression::Gzip,
            // `pzstd` starts with a skippable frame (RFC 8878, section 3.1.2).
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Compression::Zstd,
            _ => Compression::None,
        };
        Ok(input)
    }

    /// The content from its beginning, decompressed. Only one reader may be in use at a time.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn open(&self) -> io::Result<Box<dyn Read + Send>> {
        let raw = self.open_raw()?;
        Ok(match self.compression {
            Compression::None => raw,
            Compression::Gzip => {
                Box::new(MultiGzDecoder::new(BufReader::with_capacity(BUFFER_BYTES, raw)))
            }
            Compression::Zstd => Box::new(zstd::Decoder::new(raw)?),
        })
    }

    /// The content from its beginning, as it is stored.
    ///
    /// # Errors
    /// What the system says.
    pub fn open_raw(&self) -> io::Result<Box<dyn Read + Send>> {
        match &self.content {
            Content::Memory(bytes) => Ok(Box::new(Cursor::new(bytes.clone()))),
            Content::File(file) => {
                let mut file = file.try_clone()?;
                file.rewind()?;
                Ok(Box::new(file))
            }
        }
    }
}

/// Whether the name of `path` ends in one of `extensions`, in any case.
pub fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|found| {
        extensions.iter().any(|extension| found.eq_ignore_ascii_case(extension))
    })
}

/// Concatenates `parts` in a temporary file.
fn copy(parts: Vec<File>) -> Result<File, Error> {
    let folder = std::env::temp_dir();
    let failed = || {
        Error::io(format!("copy the input to {} (TMPDIR names another folder)", folder.display()))
    };
    let mut file = tempfile::tempfile_in(&folder).map_err(failed())?;
    for mut part in parts {
        io::copy(&mut part, &mut file).map_err(failed())?;
    }
    Ok(file)
}
