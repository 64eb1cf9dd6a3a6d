//! The commit that the program was built from.
//!
//! The program sets it at startup. As a compile-time constant of this crate, every commit would recompile the node.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets the commit that the nodes of this process report. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit, if it is known.
pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied()
}
