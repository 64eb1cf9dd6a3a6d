//! Reads the separated values of a scan page in file order. Neighbours share one read, and all reads share one buffer.
//!
//! Invariant: if a value cannot be obtained from the shared read (an extent), it is read again individually. Damage between two
//! values therefore does not fail a scan.

use bytes::Bytes;

use crate::entry::Pointer;
use crate::error::Error;
use crate::files::ReadSource;
use crate::value_log::Packer;
use crate::version::Version;

/// The largest gap between two values that are fetched with one read. Copying the gap costs less than another system call.
const GAP_BYTES_MAX: u64 = 1_024;

/// If the values of a page total at least this many bytes, the scan is expected to continue, so it reads ahead.
const LONG_SCAN_BYTES: u64 = 16 << 10;

/// Sorts `wanted` by file position, and reads each value into the slot paired with its pointer. With a `packer`, the values are
/// encoded for transfer to another store, and stay compressed where possible.
pub(super) fn read_values(
    version: &Version,
    wanted: &mut [(Pointer, &mut Bytes)],
    mut packer: Option<&mut Packer>,
) -> Result<(), Error> {
    wanted.sort_unstable_by_key(|(pointer, _)| (pointer.file_id, pointer.offset));
    let (extents, positions) = plan(wanted.iter().map(|(pointer, _)| *pointer));
    let is_long =
        wanted.iter().map(|(pointer, _)| u64::from(pointer.bytes)).sum::<u64>() >= LONG_SCAN_BYTES;
    let mut buffer = vec![0; extents.iter().map(|extent| extent.bytes as usize).sum()];
    let (mut rest, mut cold) = (buffer.as_mut_slice(), Vec::new());
    for extent in &extents {
        let (file, part) = (
            version.value_file(extent),
            rest.split_off_mut(..extent.bytes as usize).unwrap_or_default(),
        );
        // Prefetch every extent that is not in the page cache before waiting for any, so that the device reads them in parallel.
        if !file.read_unchecked(extent.offset, part, ReadSource::Memory) {
            if is_long {
                file.read_ahead(extent);
            } else {
                file.prefetch(extent);
            }
            cold.push((file, extent.offset, part));
        }
    }
    assert!(rest.is_empty(), "the extents fill the buffer");
    for (file, offset, part) in cold {
        if !file.read_unchecked(offset, part, ReadSource::Disk) {
            // Erase the partial read, because the packer does not verify values. They are read again individually below.
            part.fill(0);
        }
    }
    let buffer = Bytes::from(buffer);
    for ((pointer, value), at) in wanted.iter_mut().zip(positions) {
        let file = version.value_file(pointer);
        let stored = buffer.slice(at..at + pointer.stored_bytes() as usize);
        if let Some(packed) = packer.as_mut().and_then(|packer| packer.pack(file, pointer, &stored))
        {
            **value = packed;
            continue;
        }
        **value = file
            .decode(pointer, stored, ReadSource::Disk)
            .or_else(|_| file.read(pointer, ReadSource::Disk))?;
        if packer.is_some() {
            **value = Packer::plain(value);
        }
    }
    Ok(())
}

/// Groups nearby pointers into extents (file ranges to read at once). Also returns each value's offset in their concatenation.
fn plan(sorted: impl Iterator<Item = Pointer>) -> (Vec<Pointer>, Vec<usize>) {
    let (mut extents, mut positions, mut total) = (Vec::<Pointer>::new(), Vec::new(), 0);
    for pointer in sorted {
        let pointer = Pointer { bytes: pointer.stored_bytes(), encoded_bytes: 0, ..pointer };
        let joined =
            extents.last_mut().filter(|last| last.file_id == pointer.file_id).and_then(|last| {
                debug_assert!(last.offset <= pointer.offset);
                let gap = (pointer.offset - last.offset)
                    .checked_sub(last.bytes.into())
                    .filter(|gap| *gap <= GAP_BYTES_MAX)?;
                let added = u32::try_from(gap).ok()?.checked_add(pointer.bytes)?;
                last.bytes = last.bytes.checked_add(added)?;
                Some(added)
            });
        extents.extend(joined.is_none().then_some(pointer));
        total += joined.unwrap_or(pointer.bytes) as usize;
        positions.push(total - pointer.bytes as usize);
    }
    (extents, positions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_values_of_one_file_share_an_extent() {
        let pointer = |(file_id, offset, bytes)| Pointer {
            file_id,
            offset,
            bytes,
            encoded_bytes: 0,
            digest: 0,
        };
        let values = [(1, 100, 10), (1, 115, 20), (1, 5_000, 30), (2, 5_030, 40)];
        let (extents, positions) = plan(values.into_iter().map(pointer));
        assert_eq!(extents, [(1, 100, 35), (1, 5_000, 30), (2, 5_030, 40)].map(pointer));
        assert_eq!(positions, [0, 15, 35, 65]);
    }
}
