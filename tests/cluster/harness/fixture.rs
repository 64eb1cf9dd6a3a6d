//! Unpacks the data directories that a release has written, so that they can run here.
//!
//! An archive has no certificates, so none can expire: they are issued as for a new cluster. Its topology has the ports of the machine
//! that wrote it. They are replaced in the stored bytes, because an edit would add an epoch that the release never had.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use atoll_node::store::meta::Meta;
use atoll_protocol::topology::Topology;
use flate2::read::GzDecoder;
use tempfile::TempDir;

use super::folder::Member;
use super::{Folder, ROOT, free_address};

/// Stored bytes, and those that take their place.
type Replacement = (Vec<u8>, Vec<u8>);

/// A topology document begins with its version, and the checksum of the rest.
const DOCUMENT_HEADER_BYTES: usize = 1 + 8;

pub(super) fn unpack(archive: &str) -> Folder {
    let root = TempDir::new().unwrap();
    let file = File::open(Path::new(ROOT).join(archive)).unwrap();
    let reader: Box<dyn Read> = if archive.ends_with(".zst") {
        Box::new(zstd::Decoder::new(file).unwrap())
    } else {
        Box::new(GzDecoder::new(file))
    };
    tar::Archive::new(reader).unpack(&root).unwrap();

    let paths = fs::read_dir(&root).unwrap().map(|entry| entry.unwrap().path().join("meta.redb"));
    let mut stores: Vec<_> =
        paths.filter(|path| path.exists()).map(|path| Meta::open(&path).unwrap()).collect();
    stores.sort_by_cached_key(|meta| meta.topology().unwrap().unwrap().epoch());
    let topology = stores[0].topology().unwrap().unwrap();
    let (mut members, mut replacements) = (Vec::new(), Vec::new());
    for node in topology.node_indices().filter_map(|index| topology.node(index)) {
        let address = free_address();
        replacements.push((node.address.clone().unwrap().into(), address.to_string().into()));
        let dc = topology.dc(node.dc).unwrap().name.to_string();
        members.push(Member {
            id: node.name.to_string(),
            dc,
            rack: node.rack.to_string(),
            address,
        });
    }
    for meta in stores {
        let digests = relocate(&meta, &replacements);
        // The next epoch names this one by its digest.
        replacements.push(digests);
    }
    Folder::create_in(root, topology.cluster().clone(), members, |_| {})
}

/// A copy of `bytes` with all `replacements`. Each must keep its length.
pub(crate) fn replaced(bytes: &[u8], replacements: &[Replacement]) -> Vec<u8> {
    let mut copy = bytes.to_vec();
    for (old, new) in replacements {
        for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(old)) {
            copy[at..at + old.len()].copy_from_slice(new);
        }
    }
    copy
}

/// Rewrites the stored topology, and a vote on its successor. Returns the change of its digest.
fn relocate(meta: &Meta, replacements: &[Replacement]) -> Replacement {
    let stored = meta.topology().unwrap().unwrap();
    let document = stored.to_document().unwrap();
    let body = replaced(&document[DOCUMENT_HEADER_BYTES..], replacements);
    let checksum = xxhash_rust::xxh3::xxh3_64(&body).to_le_bytes();
    let moved = Topology::from_document(&[&document[..1], &checksum, &body].concat()).unwrap();
    meta.store_topology(&moved).unwrap();
    if let Some(mut vote) = meta.vote().unwrap()
        && vote.parent.digest == stored.digest()
    {
        vote.parent.digest = moved.digest();
        meta.store_vote(&vote).unwrap();
    }
    (stored.digest().to_le_bytes().into(), moved.digest().to_le_bytes().into())
}
