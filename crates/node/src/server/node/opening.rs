//! Which data directory this is, and what the node begins with on it.
//!
//! 1. Metadata and store are compared: each knows the other (`protocol::directory::Found`).
//! 2. A directory that lost one of them gets another id, and forgets its purge frontiers.
//! 3. The start is counted. From here on another start on a copy of this directory can be told from this one.
//! 4. A life begins, under an incarnation that was never used. That of the last clean stop goes on once the other nodes have
//!    confirmed that nothing came after it: this may be a copy.

use atoll_protocol::directory::{Found, Memory, Opening};
use atoll_protocol::ids::{DirectoryId, Incarnation};
use atoll_storage::{Batch, Engine};

use super::error::StartError;
use crate::healing::data_dir::Opened;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;
use crate::store::meta::{BegunIncarnation, LastStop, Meta, OwnDirectory};
use crate::store::replica::BINDING;

/// What a node begins with.
#[derive(Clone, Debug)]
pub struct StartState {
    /// What to mint under, and the purge frontiers.
    pub life: BegunIncarnation,
    /// The data directory.
    pub directory: Opened,
}

/// Begins a life on an opened data directory.
pub(super) fn begin(env: &Env, engine: &Engine, meta: &Meta) -> Result<StartState, StartError> {
    // A clean stop leaves no log, and so no torn end of one: what was there may have been written since.
    let is_whole = engine.statistics().torn_bytes == 0;
    let sequence = engine.sequence();
    let (directory, opening) = identify(env, engine, meta)?;
    let fresh = Incarnation(env.random_u64());
    let mut life = meta.begin_incarnation(fresh, is_whole.then_some(sequence))?;
    let mut resumable = None;
    let is_alike = matches!(opening, Opening::Whole { .. });
    if life.last_stop == LastStop::Clean && !seeded_bug(Mutant::CopiedIncarnationReused) {
        let last = (life.incarnation, std::mem::take(&mut life.minted));
        resumable = Some(last).filter(|_| is_alike);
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

/// Which directory this is, with this start counted, durably.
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
        // An earlier start ended before the metadata had it.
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
        let frontiers = meta.frontiers()?;
        let of: Vec<_> = frontiers.into_iter().map(|(of, _)| of).collect();
        meta.forget_frontiers(&of)?;
    }
    let directory = OwnDirectory {
        id,
        generation: noted.map_or(0, |noted| noted.generation),
        starts: known.map_or(0, |known| known.starts) + 1,
        sequence: engine.sequence(),
        // That a directory is being filled is stored by `healing/data_dir`.
        standing: opening.stored(),
        memory: match noted {
            Some(noted) => noted.memory,
            None if opening == Opening::Blank => Memory::Complete,
            None => Memory::Partial,
        },
    };
    meta.store_directory(&directory)?;
    Ok((directory, opening))
}
