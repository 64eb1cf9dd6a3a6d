//! Validates a patch against the kind of its keyspace and the cluster version.

#[cfg(test)]
mod tests;

use atoll_protocol::patch::Form;
use atoll_protocol::serial::Precondition;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::Kind;
use atoll_protocol::wire::{Failure, Invalid};

use crate::request::changes::refusal_of_patches;
use crate::request::coordinator::Target;

/// Checks a client's patch with this `text`.
pub(super) fn check_patch(
    target: &Target,
    condition: Precondition,
    text: &[u8],
) -> Result<(), Failure> {
    let finalized = target.view.topology.require_version(ClusterVersion::V8, "a patch");
    finalized.map_err(|refusal| Failure::unsupported(refusal.to_string()))?;
    let (form, name) = (Form::of(text).map_err(Invalid::from)?, &target.keyspace.name);
    let (what, alternative) = match target.kind {
        Kind::Serial => return Ok(()),
        Kind::Lww | Kind::Merged => return Err(refusal_of_patches(target, target.kind).into()),
        Kind::Siblings if form == Form::Operations => {
            ("a JSON Patch", "send a merge patch, which is a JSON object")
        }
        Kind::Siblings if condition != Precondition::Always => {
            ("a condition", "omit the condition")
        }
        Kind::Siblings => return Ok(()),
    };
    let detail = format!(
        "{what} needs a serial keyspace, and `{name}` is of the kind siblings; {alternative}, or create one with \
         `atoll keyspace create NAME --kind serial`"
    );
    Err(Invalid::Keyspace { detail }.into())
}
