//! [`ValueFile`]: an open file of values.
//!
//! Shared through `Arc` by the tables that point into it and by the versions that hold them.
//!
//! Invariant: `read` returns a value only if its digest is right.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::disk::Disk;
use crate::entry::{Pointer, digest};
use crate::error::Error;
use crate::files::{FileKind, ReadSource, StoreFile};
use crate::mutants::{Mutant, seeded_bug};

use super::compress::{Encoding, decompress};
use super::dictionary::{Dictionaries, Dictionary};
use super::footer::Footer;
use super::packed::{Compressed, Unpacked};

/// The largest value that a non-blocking read decompresses. It takes about 0.1 ms.
const MEMORY_VALUE_BYTES_MAX: u32 = 64 << 10;

/// The fixed overhead of a sorted file: its footer, plus the headers and keys of the operations that hold footer and dictionary.
const SORTED_FRAMING_BYTES: u64 = 52;

/// The type of a value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueKind {
    /// A log segment whose memtable was flushed.
    Segment,
    /// A file of uncompressed values in key order. They result from merging operands, or were relocated by an older release.
    Values,
    /// Compressed values in key order.
    Sorted,
}

impl ValueKind {
    /// The corresponding file kind, which determines the extension.
    pub(crate) fn file_kind(self) -> FileKind {
        match self {
            ValueKind::Segment => FileKind::Segment,
            ValueKind::Values | ValueKind::Sorted => FileKind::Values,
        }
    }

    /// The tag that is stored in a table's references.
    pub(crate) fn tag(self) -> u8 {
        match self {
            ValueKind::Segment => 1,
            ValueKind::Values => 2,
            ValueKind::Sorted => 3,
        }
    }

    /// Decodes a tag.
    pub(crate) fn from_tag(tag: u8) -> Option<ValueKind> {
        match tag {
            1 => Some(ValueKind::Segment),
            2 => Some(ValueKind::Values),
            3 => Some(ValueKind::Sorted),
            _ => None,
        }
    }
}

/// An immutable file that values are read from.
pub(crate) struct ValueFile {
    file_id: u64,
    kind: ValueKind,
    file: StoreFile,
    /// Length of the file when it was opened; it does not grow.
    bytes: u64,
    /// Size of the dictionary and footer, which are live although no pointer refers to them.
    overhead_bytes: u64,
    /// The compression dictionary, loaded when the file is opened. If that fails, reads that need it try again.
    dictionary: OnceLock<Arc<Dictionary>>,
    dictionaries: Arc<Dictionaries>,
}

impl ValueFile {
    /// Opens value file `file_id`; a missing one is corruption, because a table points into it.
    pub(super) fn open(
        disk: &dyn Disk,
        kind: ValueKind,
        file_id: u64,
        dictionaries: &Arc<Dictionaries>,
    ) -> Result<Arc<ValueFile>, Error> {
        let name = kind.file_kind().name(file_id);
        let missing = "a value file that a table points into is missing";
        let file = StoreFile::open_named(disk, &name, missing)?;
        let bytes = file.len()?;
        let dictionaries = Arc::clone(dictionaries);
        let mut opened = ValueFile {
            file_id,
            kind,
            file,
            bytes,
            overhead_bytes: 0,
            dictionary: OnceLock::new(),
            dictionaries,
        };
        // Ignore a damaged footer or dictionary here, so that the store still opens. Reads that need them will fail.
        if kind == ValueKind::Sorted
            && let Ok(footer) = Footer::read(&opened.file, bytes)
        {
            if !seeded_bug(Mutant::DictionaryIsGarbage) {
                opened.overhead_bytes = u64::from(footer.bytes) + SORTED_FRAMING_BYTES;
            }
            if footer.bytes > 0 {
                let _ = opened.load_dictionary(footer);
            }
        }
        Ok(Arc::new(opened))
    }

    /// Reads and verifies the value at `pointer`, with one read of exactly its bytes from `source`.
    pub(crate) fn read(&self, pointer: &Pointer, source: ReadSource) -> Result<Bytes, Error> {
        self.decode(pointer, self.read_stored(pointer, source)?, source)
    }

    /// Reads and verifies a value of a sorted file, for a caller that continues in key order. If the value is compressed with the
    /// dictionary, the result has that form too.
    pub(crate) fn read_with_frame(&self, pointer: &Pointer) -> Result<Unpacked, Error> {
        debug_assert!(pointer.encoded_bytes > 0, "the stored value begins with a tag");
        let stored: Bytes = match self.read_stored(pointer, ReadSource::Memory) {
            Err(Error::NotInMemory) => {
                self.read_ahead(pointer);
                self.read_stored(pointer, ReadSource::Disk)
            }
            result => result,
        }?;
        let value: Bytes = self.decode(pointer, stored.clone(), ReadSource::Disk)?;
        let is_used = matches!(Encoding::split(&stored), Some((Encoding::ZstdWithDictionary, _)));
        let dictionary = self.dictionary().filter(|_| is_used).cloned();
        let compressed =
            dictionary.map(|dictionary| Compressed { dictionary, stored, digest: pointer.digest });
        Ok(Unpacked { value, compressed })
    }

    fn read_stored(&self, pointer: &Pointer, source: ReadSource) -> Result<Bytes, Error> {
        debug_assert!(pointer.file_id == self.file_id, "the pointer is into this file");
        let count = usize::try_from(pointer.stored_bytes())
            .map_err(|_| self.file.corrupt(pointer.offset, "value is too long"))?;
        let end = pointer.offset.checked_add(pointer.stored_bytes().into());
        if end.is_none_or(|end| end > self.bytes) {
            return Err(self.file.corrupt(pointer.offset, "the file ends before the value"));
        }
        self.file.read(pointer.offset, count, source)
    }

    /// Decompresses the `stored` bytes of `pointer` if necessary, and verifies the value's digest.
    pub(crate) fn decode(
        &self,
        pointer: &Pointer,
        stored: Bytes,
        source: ReadSource,
    ) -> Result<Bytes, Error> {
        let value = if pointer.encoded_bytes == 0 {
            stored
        } else {
            self.decompress(pointer, &stored, source)?
        };
        if digest(&value) != pointer.digest && !seeded_bug(Mutant::ValueDigestSkipped) {
            return Err(self.file.corrupt(pointer.offset, "value does not match its digest"));
        }
        Ok(value)
    }

    fn decompress(
        &self,
        pointer: &Pointer,
        stored: &Bytes,
        source: ReadSource,
    ) -> Result<Bytes, Error> {
        let malformed = || self.file.corrupt(pointer.offset, "value cannot be decompressed");
        let (encoding, body) = Encoding::split(stored).ok_or_else(malformed)?;
        let cannot_wait = source == ReadSource::Memory;
        let dictionary = match (encoding, self.dictionary.get()) {
            (Encoding::Raw, _) if body.len() == pointer.bytes as usize => {
                return Ok(stored.slice_ref(body));
            }
            (Encoding::Raw, _) => return Err(malformed()),
            _ if cannot_wait && pointer.bytes > MEMORY_VALUE_BYTES_MAX => {
                return Err(Error::NotInMemory);
            }
            (Encoding::Zstd, _) => None,
            (Encoding::ZstdWithDictionary, Some(dictionary)) => Some(dictionary),
            (Encoding::ZstdWithDictionary, None) if cannot_wait => return Err(Error::NotInMemory),
            (Encoding::ZstdWithDictionary, None) => {
                Some(self.load_dictionary(Footer::read(&self.file, self.bytes)?)?)
            }
        };
        decompress(body, dictionary.map(Arc::as_ref), pointer.bytes as usize)
            .map(Bytes::from)
            .ok_or_else(malformed)
    }

    /// Loads the file's dictionary. If another open file has the same one, it is shared, which saves a read and works even if
    /// this file's copy is damaged.
    fn load_dictionary(&self, footer: Footer) -> Result<&Arc<Dictionary>, Error> {
        let mut dictionary = self.dictionaries.find(footer.digest);
        if dictionary.is_none() {
            let bytes = self.file.read_exact(footer.offset, footer.bytes as usize)?;
            if digest(&bytes) == footer.digest {
                dictionary = self.dictionaries.load(&bytes);
            }
        }
        let damaged = || self.file.corrupt(footer.offset, "the compression dictionary is damaged");
        let dictionary = dictionary.ok_or_else(damaged)?;
        Ok(self.dictionary.get_or_init(|| dictionary))
    }

    /// Tries to fill `buffer` from `offset`; returns whether it did. The caller checks the digests of the values in it.
    pub(crate) fn read_unchecked(
        &self,
        offset: u64,
        buffer: &mut [u8],
        source: ReadSource,
    ) -> bool {
        self.file.try_fill(offset, buffer, source)
    }

    /// Hints that the value at `pointer` will be read soon.
    pub(crate) fn prefetch(&self, pointer: &Pointer) {
        debug_assert!(pointer.file_id == self.file_id, "the pointer is into this file");
        self.file.prefetch(pointer.offset, pointer.stored_bytes().into());
    }

    /// Like `prefetch`, for a reader that continues in key order. Also reads ahead, except in log segments, which are unsorted.
    pub(crate) fn read_ahead(&self, pointer: &Pointer) {
        match self.kind {
            ValueKind::Segment => self.prefetch(pointer),
            ValueKind::Values | ValueKind::Sorted => {
                self.file.read_ahead(pointer.offset, pointer.stored_bytes().into())
            }
        }
    }

    /// Bytes that are in use although no pointer names them: the dictionary and the footer.
    pub(crate) fn overhead_bytes(&self) -> u64 {
        self.overhead_bytes
    }

    /// The dictionary, if it is loaded.
    pub(super) fn dictionary(&self) -> Option<&Arc<Dictionary>> {
        self.dictionary.get()
    }

    /// The file.
    pub(super) fn file(&self) -> &StoreFile {
        &self.file
    }

    /// The file's id.
    pub(crate) fn file_id(&self) -> u64 {
        self.file_id
    }

    /// Its kind.
    pub(crate) fn kind(&self) -> ValueKind {
        self.kind
    }

    /// Its length.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Its name.
    pub(crate) fn name(&self) -> String {
        self.kind.file_kind().name(self.file_id)
    }
}
