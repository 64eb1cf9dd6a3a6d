//! The fuzzing harness of sorted value files.

use super::compress::decompress;
use super::{Effort, Packer, SortedWriter, Unpacker, ValueFiles, ValueKind, ValueWriter};
use crate::disk::OpenHow;
use crate::files::{FileKind, ReadSource, StoreFile};
use crate::harness::{FlatDisk, Source};
use crate::options::Options;

/// Every read of a changed file returns the right value or an error, and verification finds the change.
pub(crate) fn sorted_values(bytes: &[u8], show: fn(&FlatDisk, &str)) {
    let files = ValueFiles::default();
    let (dictionary, frame) = bytes.split_at(bytes.len() / 2);
    let dictionary = files.dictionaries().load(dictionary);
    assert!(decompress(frame, dictionary.as_deref(), 100).is_none_or(|value| value.len() == 100));

    let mut unpacker = Unpacker::default();
    let packed = bytes::Bytes::copy_from_slice(frame);
    if unpacker.accept(Source::new(bytes).short(), [&packed].into_iter()).is_some() {
        let length = Packer::unpacked_len(&packed);
        assert!(
            length > 1 << 20
                || unpacker.unpack(&packed).is_none_or(|unpacked| unpacked.value().len() == length)
        );
        assert!(Packer::new(&unpacker.request()).is_some());
    }

    let mut source = Source::new(bytes);
    let changes = source.short();
    let disk = FlatDisk::default();
    let options = Options { table_bytes: 1_024, ..Options::default() };
    let file = ValueWriter::create(&disk, 7).expect("the disk is empty");
    let mut writer = SortedWriter::new(file, files.dictionaries(), &options, Effort::Normal);
    let mut written = Vec::new();
    while !source.is_empty() {
        let value = source.short().repeat(usize::from(source.byte() % 16));
        written.push((writer.append(&value).expect("the disk has room"), value));
    }
    writer.finish().expect("the disk has room");

    let name = FileKind::Values.name(7);
    let original = StoreFile::open(&disk, &name, OpenHow::Read).and_then(|file| file.read_all());
    let original = original.expect("it was written");
    let mut changed = original.to_vec();
    for &[low, high, mask] in changes.as_chunks().0 {
        if let Some(byte) =
            changed.get_mut(usize::from(u16::from_le_bytes([low, high])) % original.len())
        {
            *byte ^= mask;
        }
    }
    let is_intact = changed == original;
    disk.put(&name, changed);
    let file = files.open(&disk, ValueKind::Sorted, 7).expect("damage does not prevent opening");
    for (pointer, value) in written {
        assert!(file.read(&pointer, ReadSource::Disk).map_or(!is_intact, |read| read == value));
    }
    let mut damages = Vec::new();
    file.verify(&mut |_| {}, &mut damages).expect("it can be read");
    assert_eq!(damages.is_empty(), is_intact);
    show(&disk, &name);
}
