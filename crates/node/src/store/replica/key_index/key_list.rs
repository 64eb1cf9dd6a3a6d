//! A sorted set of stored keys in one buffer. A search compares tokens, so it usually reads at most one key.

use atoll_protocol::token::Token;

#[derive(Default)]
pub(super) struct KeyList {
    /// One entry per key, sorted by key.
    entries: Vec<Entry>,
    /// The keys, in the order of their insertion.
    bytes: Vec<u8>,
}

/// A key's token, and its position in the buffer.
struct Entry {
    token: Token,
    start: u32,
    end: u32,
}

impl KeyList {
    /// Adds `key`, which begins with `token`. Returns whether it is new.
    pub(super) fn insert(&mut self, token: Token, key: &[u8]) -> bool {
        let order = |entry: &Entry| entry.token.cmp(&token).then_with(|| self.key(entry).cmp(key));
        let Err(place) = self.entries.binary_search_by(order) else { return false };
        let [start, end] = [self.bytes.len(), self.bytes.len() + key.len()]
            .map(|offset| u32::try_from(offset).expect("a list is limited to a few MiB"));
        self.bytes.extend_from_slice(key);
        self.entries.insert(place, Entry { token, start, end });
        true
    }

    /// The keys in `start..end`, in order.
    pub(super) fn range<'a>(&'a self, start: &[u8], end: &[u8]) -> impl Iterator<Item = &'a [u8]> {
        let below = |bound: &[u8]| self.entries.partition_point(|entry| self.key(entry) < bound);
        let entries: &[Entry] = self.entries.get(below(start)..below(end)).unwrap_or_default();
        entries.iter().map(|entry| self.key(entry))
    }

    fn key(&self, entry: &Entry) -> &[u8] {
        self.bytes.get(entry.start as usize..entry.end as usize).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_listed_once_and_in_order_even_if_they_share_a_token() {
        let mut list = KeyList::default();
        let added = [[2, 9], [3, 0], [2, 1], [1, 5], [2, 9]]
            .map(|key: [u8; 2]| list.insert(Token(key[0].into()), &key));
        assert_eq!(added, [true, true, true, true, false]);
        assert_eq!(list.range(&[1, 5], &[3, 0]).collect::<Vec<_>>(), [[1, 5], [2, 1], [2, 9]]);
        assert_eq!(list.range(&[3], &[2]).count(), 0);
    }
}
