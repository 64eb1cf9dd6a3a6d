//! Searches the disks of nodes for a marker.

use std::ops::ControlFlow;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_storage::{Disk, Field, Item, OpenHow, dump_file};
use memchr::memmem;

use super::World;
use crate::disk::SimDisk;

/// How files are searched.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    /// Only their bytes. Every write passes an uncompressed log.
    Bytes,
    /// Also their decoded keys.
    Decoded,
}

impl World {
    /// A file with `marker` on a member outside `home`, running or not, that `is_searched` selects.
    pub(crate) fn find_abroad(
        &self,
        home: DcIndex,
        marker: &str,
        search: Search,
        is_searched: impl Fn(NodeIndex) -> bool,
    ) -> Option<String> {
        let topology = self.newest_topology()?;
        let mut abroad = self.nodes.iter().filter(|member| {
            member.own.1 != home && topology.has(member.own.0) && is_searched(member.own.0)
        });
        abroad.find_map(|member| {
            let disk = &member.disk;
            let file = disk.observe(|| {
                disk.names()
                    .into_iter()
                    .find(|file| contains(disk, file, marker.as_bytes(), search))
            })?;
            Some(format!("`{marker}` is in the file {file} of n{}", member.own.0.0))
        })
    }
}

fn contains(disk: &SimDisk, name: &str, marker: &[u8], search: Search) -> bool {
    let Ok(file) = disk.open(name, OpenHow::Read) else { return false };
    let mut bytes = vec![0; file.len().ok().and_then(|length| length.try_into().ok()).unwrap_or(0)];
    let mut filled = 0;
    while let Some(Ok(read @ 1..)) =
        bytes.get_mut(filled..).map(|rest| file.read_at(filled as u64, rest))
    {
        filled += read;
    }
    let mut is_found = memmem::find(&bytes, marker).is_some();
    if search == Search::Decoded {
        // Other files than the engine's have no dump.
        let _ = dump_file(disk, name, &mut |item: Item| {
            is_found |= item.fields.iter().any(|(_, field)| matches!(field, Field::Key(key) if memmem::find(key, marker).is_some()));
            ControlFlow::Continue(())
        });
    }
    is_found
}
