//! JSON user profiles for load tests. Like real documents, they repeat member names and words, but not ids, times or prices.

use crate::Prng;

/// The size of the vocabulary.
const WORDS: usize = 2_000;

/// In a template, `W` stands for a word, `X` for a hexadecimal digit, `N` for a decimal one from 1 to 9, `B` for a boolean and `D`
/// for a timestamp.
const HEAD: &str =
    r#""id":"XXXXXXXX-XXXX-XXXX-XXXX-XXXXXXXXXXXX","display_name":"W W","email":"W@example.com","#;
const SETTINGS: &str = r#""created_at":"D","last_login_at":"D","preferences":{"newsletter":B,"dark_mode":B,"two_factor":B,"push_notifications":B},"#;
const ITEM: &str = r#"{"sku":"sku-NNNNN","title":"W W","quantity":N,"currency":"eur","price_cents":NNNN,"added_at":"D"},"#;
const TIMESTAMP: &str = "2026-0N-1NT1N:3N:4N.NNZ";

/// Writes JSON documents of a given length.
#[derive(Clone, Debug)]
pub struct JsonProfiles {
    words: Vec<Vec<u8>>,
    /// The head, the settings and an item, each split after its placeholders.
    templates: [Vec<Vec<u8>>; 3],
}

impl Default for JsonProfiles {
    fn default() -> Self {
        let mut prng = Prng::stream(0, "json/words");
        let word = |_| {
            (0..prng.between(3, 9))
                .filter_map(|_| prng.pick(b"etaoinshrdlucmfw").copied())
                .collect()
        };
        let split = |template: &str| {
            template
                .replace('D', TIMESTAMP)
                .split_inclusive(['W', 'X', 'N', 'B'])
                .map(Vec::from)
                .collect()
        };
        Self { words: (0..WORDS).map(word).collect(), templates: [HEAD, SETTINGS, ITEM].map(split) }
    }
}

impl JsonProfiles {
    /// The length of the shortest document, `{"cart":[],"note":""}`.
    pub const BYTES_MIN: usize = 21;

    /// Replaces `out` with a document of exactly `bytes`. Below [`Self::BYTES_MIN`], it is truncated.
    pub fn write(&self, out: &mut Vec<u8>, bytes: usize, prng: &mut Prng) {
        let [head, settings, item] = &self.templates;
        let limit = bytes.saturating_sub(Self::BYTES_MIN);
        out.clear();
        out.push(b'{');
        self.append(out, head, limit, prng);
        self.append(out, settings, limit, prng);
        out.extend_from_slice(br#""cart":["#);
        while self.append(out, item, limit, prng) {}
        out.pop_if(|last| *last == b',');
        out.extend_from_slice(br#"],"note":""#);
        while out.len() < bytes {
            out.extend_from_slice(self.word(prng));
            out.push(b' ');
        }
        out.truncate(bytes.saturating_sub(2));
        out.extend_from_slice(br#""}"#);
        out.truncate(bytes);
    }

    /// Appends an instance of `template` unless `out` would exceed `limit`. Returns whether it did.
    fn append(
        &self,
        out: &mut Vec<u8>,
        template: &[Vec<u8>],
        limit: usize,
        prng: &mut Prng,
    ) -> bool {
        let start = out.len();
        for (placeholder, text) in template.iter().filter_map(|part| part.split_last()) {
            if !text.is_empty() {
                out.extend_from_slice(text);
            }
            match placeholder {
                b'W' => out.extend_from_slice(self.word(prng)),
                b'X' => out.extend(prng.pick(b"0123456789abcdef")),
                b'N' => out.extend(prng.pick(b"123456789")),
                b'B' => out.extend_from_slice(if prng.per_mille(500) { b"true" } else { b"false" }),
                literal => out.push(*literal),
            }
        }
        let fits = out.len() <= limit;
        if !fits {
            out.truncate(start);
        }
        fits
    }

    fn word(&self, prng: &mut Prng) -> &[u8] {
        prng.pick(&self.words).map_or(&[], Vec::as_slice)
    }
}
