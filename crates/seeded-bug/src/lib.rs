//! Seeded bugs: one-line mutants of the node, used to test the simulator.
//!
//! Each mutant repeats a bug that another store or Atoll really had. The simulator arms one at a time and must find it.
//!
//! 1. Each crate declares its own mutants with [`mutants!`], so that a new one rebuilds only that crate.
//! 2. A call site reads `if seeded_bug(Mutant::AckBeforeFsync) { … }`.
//! 3. [`arm`] chooses the mutant of this process, and [`reached`] counts how often its line ran. A mutant that was never
//!    reached needs another plan, not another checker.
//!
//! Invariants
//! - Mutants are compiled in only if [`ENABLED`] is true. Otherwise the condition is the constant `false`.
//! - At most one mutant is armed: two bugs could hide each other.
//!
//! Source: DeMillo et al., "Hints on Test Data Selection", 1978, for the method; each mutant names its own.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod armed;
mod table;

#[cfg(test)]
mod tests;

pub use armed::{ENABLED, arm, reached, seeded_bug};
pub use table::{Bug, Finder, Row, id_of};
