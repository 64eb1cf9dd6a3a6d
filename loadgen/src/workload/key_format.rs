//! The text of a key: a prefix, and the key's number with leading zeros.

use serde::{Deserialize, Serialize};

/// The default number of digits. With the default prefix, a key has the 16 bytes of YCSB's shortest key.
const DIGITS: usize = 12;

/// The number of consecutive keys that share all but their last three digits. A scan needs them in one group.
pub(crate) const GROUP_KEYS: u64 = 1_000;

/// The longest key that Atoll takes.
const KEY_BYTES_MAX: usize = 1_024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyFormat {
    pub(crate) prefix: String,
    /// The size of a key, including its prefix.
    pub(crate) bytes: usize,
}

impl Default for KeyFormat {
    fn default() -> Self {
        Self::new("user", None)
    }
}

impl KeyFormat {
    pub(crate) fn new(prefix: &str, bytes: Option<usize>) -> Self {
        Self { prefix: prefix.to_owned(), bytes: bytes.unwrap_or(prefix.len() + DIGITS) }
    }

    /// Why `count` keys cannot have this format.
    pub(crate) fn problem(&self, count: u64) -> Option<String> {
        let least = self.prefix.len() + (count.max(GROUP_KEYS) - 1).to_string().len();
        let fits = (least..=KEY_BYTES_MAX).contains(&self.bytes) || *self == Self::default();
        (!fits).then(|| format!("--key-size {}: with this prefix and number of keys, use from {least} to {KEY_BYTES_MAX}", self.bytes))
    }

    pub(crate) fn text(&self, key: u64) -> String {
        self.padded("", key)
    }

    /// The name of a counter, which is never that of a value. `tag` separates the counters of different runs.
    pub(crate) fn counter(&self, tag: &str, key: u64) -> String {
        self.padded(&["c", tag].concat(), key)
    }

    /// The name of an account for transfers.
    pub(crate) fn account(&self, tag: &str, key: u64) -> String {
        self.padded(&["a", tag].concat(), key)
    }

    /// The inverse of [`text`](Self::text).
    pub(crate) fn number(&self, text: &[u8]) -> Option<u64> {
        std::str::from_utf8(text.strip_prefix(self.prefix.as_bytes())?).ok()?.parse().ok()
    }

    /// The length of the prefix that [`GROUP_KEYS`] consecutive keys share.
    pub(crate) fn group_bytes(&self) -> usize {
        self.bytes.saturating_sub(GROUP_KEYS.ilog10() as usize)
    }

    fn padded(&self, mark: &str, key: u64) -> String {
        // `format!` pads one character at a time, which would take 2% of the CPU time of a get.
        let digits = key.to_string();
        let zeros =
            "0".repeat(self.bytes.saturating_sub(self.prefix.len() + mark.len() + digits.len()));
        [&self.prefix, mark, &zeros, &digits].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::KeyFormat;

    #[test]
    fn keys_have_their_prefix_and_size() {
        for key in [0, 42, 999_999_999_999, 1_000_000_000_000, u64::MAX] {
            assert_eq!(KeyFormat::default().text(key), format!("user{key:012}"));
        }
        let format = KeyFormat::new("cart:", Some(10));
        assert_eq!([format.text(42), format.counter("", 42)], ["cart:00042", "cart:c0042"]);
        assert_eq!(format.number(b"cart:00042"), Some(42));
        assert_eq!(format.problem(100_000), None);
        assert!(format.problem(100_001).unwrap().contains("from 11"));
    }
}
