//! Makes untrusted text safe for terminals and logs.

/// `text` with each control character, including the bidirectional ones, replaced by its Rust escape sequence.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() || changes_layout(letter) {
            out.extend(letter.escape_default());
        } else {
            out.push(letter);
        }
    }
    out
}

/// Unicode's `Bidi_Control` characters, and its line and paragraph separators. Joiners are kept, because emoji and some scripts need them.
fn changes_layout(letter: char) -> bool {
    matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
