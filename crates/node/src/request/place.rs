//! Computes scan cursors that reveal nothing about other keyspaces.
//!
//! All keyspaces share one key order, so a list may end at a key of a keyspace that the client may not read. Neither that key nor its
//! token, which is a hash of it, may reach the client in a cursor.

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::{Partitions, Token};

use crate::store::replica::StoredKey;

/// The first place at or after `next` where a key of `keyspace` can be; `None` if that is not before `end`.
pub(super) fn in_keyspace(next: Vec<u8>, keyspace: KeyspaceId, end: &[u8]) -> Option<Vec<u8>> {
    let (Some(token), Some(found)) = (StoredKey::head(&next), StoredKey::keyspace_in(&next)) else {
        return Some(next);
    };
    let token = match found.cmp(&keyspace) {
        std::cmp::Ordering::Equal => return Some(next),
        std::cmp::Ordering::Less => token,
        std::cmp::Ordering::Greater => Token(token.0.checked_add(1)?),
    };
    Some(StoredKey::before(token, keyspace).as_bytes().to_vec()).filter(|place| **place < *end)
}

/// Converts `next`, which is a result of [`in_keyspace`] or the start of a partition, to a cursor for the client. To hide the
/// token of another keyspace's key, it is rounded down to the token after `reached` with the most trailing zero bits. This is
/// safe because no key to return lies between `reached` and `next`.
pub(super) fn for_client(next: Vec<u8>, reached: &[u8], partitions: Partitions) -> Vec<u8> {
    let (Some(token), Some([])) = (StoredKey::head(&next), StoredKey::key_in(&next)) else {
        return next;
    };
    let reached = StoredKey::head(reached).unwrap_or(Token(0));
    let Some(highest_different) = (token.0 ^ reached.0).checked_ilog2() else { return next };
    let round = token.0 >> highest_different << highest_different;
    let start =
        partitions.token_range(partitions.partition_of(token)).map_or(0, |(first, _)| first.0);
    round.max(start).to_be_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: KeyspaceId = KeyspaceId(5);

    fn stored(token: u64, keyspace: u64, key: &str) -> Vec<u8> {
        [&token.to_be_bytes()[..], &keyspace.to_be_bytes(), key.as_bytes()].concat()
    }

    #[test]
    fn foreign_keys_are_skipped() {
        let place = |next| in_keyspace(next, OWN, &9_u64.to_be_bytes());
        assert_eq!(place(stored(7, 5, "own")), Some(stored(7, 5, "own")));
        assert_eq!(place(stored(7, 4, "secret")), Some(stored(7, 5, "")));
        assert_eq!(place(stored(7, 6, "secret")), Some(stored(8, 5, "")));
        assert_eq!(place(stored(8, 6, "secret")), None);
    }

    #[test]
    fn a_foreign_token_is_rounded_and_the_scan_advances() {
        let told =
            |next, reached| for_client(next, &stored(reached, 5, "a"), Partitions::new(2).unwrap());
        assert_eq!(told(stored(0x1234, 5, ""), 0x1177), 0x1200_u64.to_be_bytes());
        assert_eq!(told(stored(0x1234, 5, "own"), 0x1177), stored(0x1234, 5, "own"));
        assert_eq!(told(stored((1 << 63) + 77, 5, ""), 3), (1_u64 << 63).to_be_bytes());
    }
}
