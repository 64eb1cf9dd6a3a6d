//! Identifies the data directory at startup, and chooses the node's incarnation.
//!
//! 1. The metadata and the store refer to each other, and are checked for consistency (`protocol::directory::Found`).
//! 2. A directory that has lost either of them gets a new ID and discards its purge frontiers.
//! 3. The start is counted and recorded, which distinguishes this directory from an older copy of it.
//! 4. The node starts under a new incarnation, because the directory may be such a copy. It resumes the incarnation of the last
//!    clean stop once its peers confirm that they have seen no later state.

use atoll_protocol::directory::{Found, Memory, Opening, Progress};
use atoll_protocol::feed::SyncMode;
use atoll_protocol::ids::{DirectoryId, Incarnation};
use atoll_storage::{Batch, Engine};

use super::error::StartError;
use crate::healing::data_dir::Opened;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::store::meta::{BegunIncarnation, LastStop, Meta, OwnDirectory};
use crate::store::replica::BINDING;

/// The state that a node starts from.
#[derive(Clone, Debug)]
pub struct StartState {
    /// The incarnation for new dots, and the purge frontiers.
    pub life: BegunIncarnation,
    /// The data directory.
    pub directory: Opened,
}

/// Begins an incarnation on an open data directory.
pub(super) fn begin(
    env: &Env,
    engine: &Engine,
    meta: &Meta,
    boot: u64,
    mode: SyncMode,
) -> Result<StartState, StartError> {
    // A clean stop leaves no log, so a torn log tail may hold writes made after that stop. The stop then does not count as clean.
    let is_whole = engine.statistics().torn_bytes == 0;
    let sequence = engine.sequence();
    let (directory, opening) = identify(env, engine, meta)?;
    let OwnDirectory { id, starts, .. } = directory;
    let mut history = meta.start_history()?;
    history.push(Progress { directory: id, starts, boot, sequence: directory.sequence }, mode);
    meta.store_start(&directory, &history)?;
    let fresh = Incarnation(env.random_u64());
    let mut life = meta.begin_incarnation(fresh, is_whole.then_some(sequence))?;
    let mut resumable = None;
    let is_alike = matches!(opening, Opening::Whole { .. });
    if life.last_stop == LastStop::Clean && !seeded_bug(Mutant::CopiedIncarnationReused) {
        let last = (life.incarnation, std::mem::take(&mut life.minted));
        resumable = is_alike.then_some(last);
        meta.replace_incarnation(fresh)?;
        life.incarnation = fresh;
    }
    let lost = match opening {
        Opening::Torn { lost } => Some(lost),
        Opening::Blank | Opening::Whole { .. } => None,
    };
    let (origin, known_nodes) = (opening.origin(), meta.known_nodes()?);
    let standing = opening.standing();
    let directory = Opened { directory, standing, origin, resumable, lost, known_nodes };
    Ok(StartState { life, directory })
}

/// Identifies the directory, and returns its state for this start.
fn identify(
    env: &Env,
    engine: &Engine,
    meta: &Meta,
) -> Result<(OwnDirectory, Opening), StartError> {
    let noted = meta.directory()?;
    let bound_to = engine.get(BINDING)?.and_then(|bytes| {
        bytes.first_chunk().map(|id: &[u8; 8]| DirectoryId(u64::from_le_bytes(*id)))
    });
    let found = Found {
        noted: noted.map(|noted| noted.noted()),
        is_used: meta.is_used()?,
        bound_to,
        sequence: engine.sequence(),
    };
    let opening = found.judge();
    let known = noted.filter(|_| matches!(opening, Opening::Whole { .. }));
    let id = match (opening, known, bound_to) {
        (_, Some(known), _) => known.id,
        // An earlier start wrote the ID to the store, but ended before writing it to the metadata.
        (Opening::Blank | Opening::Whole { .. }, None, Some(bound_to)) => bound_to,
        _ => DirectoryId(env.random_u64()),
    };
    if bound_to != Some(id) {
        let mut batch = Batch::new();
        batch.put(BINDING, &id.0.to_le_bytes());
        engine.write(batch)?;
        engine.sync()?;
    }
    if matches!(opening, Opening::Torn { .. }) {
        let mut of: Vec<_> = meta.frontiers()?.into_iter().map(|(place, _)| place).collect();
        of.extend(meta.partial_frontiers()?.into_iter().map(|(place, _)| place));
        meta.forget_frontiers(&of)?;
    }
    let directory = OwnDirectory {
        id,
        generation: noted.map_or(0, |noted| noted.generation),
        starts: known.map_or(0, |known| known.starts) + 1,
        sequence: engine.sequence(),
        // `healing/data_dir` is responsible for storing the refilling state.
        standing: opening.stored(),
        memory: match noted {
            Some(noted) => noted.memory,
            None if opening == Opening::Blank => Memory::Complete,
            None => Memory::Partial,
        },
    };
    Ok((directory, opening))
}
