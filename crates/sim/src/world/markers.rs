//! Searches the disks of nodes for markers.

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
    /// A file with one of `markers` on a member outside `home`, running or not, that `is_searched` selects.
    pub(crate) fn find_abroad(
        &self,
        home: DcIndex,
        markers: &[&[u8]],
        search: Search,
        is_searched: impl Fn(NodeIndex) -> bool,
    ) -> Option<String> {
        let topology = self.newest_topology()?;
        let mut abroad = self.nodes.iter().filter(|member| {
            member.own.1 != home && topology.has(member.own.0) && is_searched(member.own.0)
        });
        abroad.find_map(|member| {
            let disk = &member.disk;
            let find = |file: String| Some((find_in(disk, &file, markers, search)?, file));
            let (marker, file) = disk.observe(|| disk.names().into_iter().find_map(find))?;
            Some(format!(
                "`{}` is in the file {file} of n{}",
                marker.escape_ascii(),
                member.own.0.0
            ))
        })
    }
}

fn find_in<'a>(
    disk: &SimDisk,
    name: &str,
    markers: &[&'a [u8]],
    search: Search,
) -> Option<&'a [u8]> {
    let file = disk.open(name, OpenHow::Read).ok()?;
    let mut bytes = vec![0; file.len().ok().and_then(|length| length.try_into().ok()).unwrap_or(0)];
    let mut filled = 0;
    while let Some(Ok(read @ 1..)) =
        bytes.get_mut(filled..).map(|rest| file.read_at(filled as u64, rest))
    {
        filled += read;
    }
    let find =
        |bytes: &[u8]| markers.iter().copied().find(|marker| memmem::find(bytes, marker).is_some());
    let mut found = find(&bytes);
    if search == Search::Decoded {
        // Other files than the engine's have no dump.
        let _ = dump_file(disk, name, &mut |item: Item| {
            for (_, field) in &item.fields {
                if let Field::Key(key) = field {
                    found = found.or_else(|| find(key));
                }
            }
            ControlFlow::Continue(())
        });
    }
    found
}
