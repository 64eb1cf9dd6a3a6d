//! Which mutant is armed: one choice for the whole process, and a count.
//!
//! The variable `ATOLL_MUTANT` makes the first choice, so that a crate's own tests can run with a mutant.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::table::{Bug, id_of};

/// Whether mutants are compiled in: with the feature `seeded_bug`, and in debug builds inside this repository, where
/// `.cargo/config.toml` sets the variable. Tests, the simulator and the search for mutants then share one build.
pub const ENABLED: bool = cfg!(feature = "seeded_bug")
    || (cfg!(debug_assertions) && option_env!("ATOLL_SEEDED_BUGS").is_some());

/// No mutant is armed.
const NONE: u64 = 0;

/// Names the mutant that is armed when the process starts.
const VARIABLE: &str = "ATOLL_MUTANT";

static ARMED: LazyLock<AtomicU64> =
    LazyLock::new(|| AtomicU64::new(std::env::var(VARIABLE).map_or(NONE, |name| id_of(&name))));
static REACHED: AtomicU64 = AtomicU64::new(0);

/// Arms the mutant called `name`, disarms every other one, and resets the count.
pub fn arm(name: Option<&str>) {
    ARMED.store(name.map_or(NONE, id_of), Ordering::SeqCst);
    REACHED.store(0, Ordering::SeqCst);
}

/// How often the line of the armed mutant has run since it was armed.
pub fn reached() -> u64 {
    REACHED.load(Ordering::SeqCst)
}

/// Whether `mutant` is armed; counts if it is.
#[inline(always)]
pub fn seeded_bug(mutant: impl Bug) -> bool {
    ENABLED && is_armed(mutant.id())
}

#[inline]
fn is_armed(id: u64) -> bool {
    let is_armed = ARMED.load(Ordering::Relaxed) == id;
    if is_armed {
        REACHED.fetch_add(1, Ordering::Relaxed);
    }
    is_armed
}
