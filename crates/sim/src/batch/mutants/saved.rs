//! The plans that have exposed seeded bugs, so that finding them does not depend on how plans are drawn.

use std::path::{Path, PathBuf};

use crate::plan::{FailureFile, FileError, Plan};

/// The plan that last exposed `mutant`, if one was saved.
///
/// # Errors
/// The file exists, but is not a valid plan.
pub fn saved_plan(mutant: &str) -> Result<Option<Plan>, FileError> {
    let path = path_of(mutant);
    path.exists().then(|| Ok(FailureFile::load(&path)?.plan)).transpose()
}

/// Saves `plan` in the source tree, as the first one to try for `mutant`.
///
/// # Errors
/// The file cannot be written.
pub fn save_plan(mutant: &str, plan: &Plan) -> Result<(), FileError> {
    plan.save(&path_of(mutant))
}

fn path_of(mutant: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("plans/mutants/{mutant}.json"))
}
