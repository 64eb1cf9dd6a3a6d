//! Makes untrusted text safe for terminals and logs.

/// `text` with each control character replaced by its Rust escape sequence.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() {
            out.extend(letter.escape_default());
        } else {
            out.push(letter);
        }
    }
    out
}
