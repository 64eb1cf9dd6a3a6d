//! Derived incarnations: the ids under which a node mints dots during one *life*, the lifetime of its base incarnation.
//!
//! A context has one counter per incarnation, so it cannot exclude an earlier write of that incarnation. If the client has not
//! read such a write, its put uses another incarnation, derived from the base ([`derived`]). `record/put.rs` chooses which.
//!
//! A derived incarnation is the base with a number XORed into its top bits; number 0 is the base itself. It is therefore easy to
//! test whether one incarnation derives from another ([`is_of_life`]).
//!
//! Invariants
//! - All incarnations of a life share one counter per partition, so no dot is minted twice.
//! - Two lives share incarnations only if their random bases agree in 58 bits. Among 10 000 lives, the probability is 1 in 5
//!   billion.

use crate::ids::Incarnation;
use crate::limits::SIBLINGS_MAX;

/// Incarnations per base: one for each unread sibling that a key can have.
pub const ACTORS_MAX: u64 = SIBLINGS_MAX as u64;

/// Bits that the number of a derived incarnation takes.
const NUMBER_BITS: u32 = ACTORS_MAX.ilog2();

const _: () = assert!(ACTORS_MAX.is_power_of_two(), "every number has its own bits");

/// All incarnations derived from the base incarnation `life`, starting with the base itself.
pub fn actors(life: Incarnation) -> impl Iterator<Item = Incarnation> {
    (0..ACTORS_MAX).map(move |number| derived(life, number))
}

/// Derives the incarnation with this number from the base `life`.
fn derived(life: Incarnation, number: u64) -> Incarnation {
    debug_assert!(number < ACTORS_MAX);
    Incarnation(life.0 ^ number.rotate_right(NUMBER_BITS))
}

/// Whether `incarnation` is the base incarnation `life`, or derives from it.
pub fn is_of_life(incarnation: Incarnation, life: Incarnation) -> bool {
    (incarnation.0 ^ life.0).rotate_left(NUMBER_BITS) < ACTORS_MAX
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_life_knows_its_own_and_no_others() {
        for life in [0, 7, 0x0123_4567_89ab_cdef, u64::MAX].map(Incarnation) {
            let own: BTreeSet<Incarnation> = actors(life).collect();
            assert_eq!(own.len() as u64, ACTORS_MAX, "each is another one");
            assert_eq!(actors(life).next(), Some(life), "the first is the life's own");
            assert!(own.iter().all(|incarnation| is_of_life(*incarnation, life)));
            for bit in 0..64 - NUMBER_BITS {
                let other = Incarnation(life.0 ^ 1 << bit);
                assert!(!is_of_life(other, life) && !own.contains(&other));
            }
        }
        let bytes = derived(Incarnation(0xa), 1).to_string();
        assert_eq!(bytes, "040000000000000a", "records of all nodes must agree on it for ever");
    }
}
