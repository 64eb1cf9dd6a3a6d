//! A data directory for tests of the parts that need one.

use atoll_protocol::directory::Memory;
use atoll_protocol::ids::DirectoryId;

use super::*;
use crate::healing::repair::RepairPacing;

/// One that serves, and remembers no other node.
pub(crate) fn serving(deps: &Deps) -> Directory {
    let standing = ServingState::Serving;
    let (id, memory) = (DirectoryId(1), Memory::Complete);
    let opened = Opened {
        directory: OwnDirectory { id, generation: 0, starts: 1, sequence: 0, standing, memory },
        standing,
        origin: Origin::Used,
        resumable: None,
        lost: None,
        known_nodes: BTreeMap::new(),
    };
    Directory::new(deps, Repair::new(deps, RepairPacing { cycle: Duration::MAX }), 1, opened)
}
