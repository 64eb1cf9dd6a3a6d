//! Arguments of the commands that messages suggest.

/// `text` as one word of a POSIX shell, which expands nothing in it. A [`Name`](crate::ids::Name) needs no quoting.
///
/// Control characters are quoted but not escaped, so escape a message before you print it to a terminal.
pub fn shell_word(text: impl AsRef<std::ffi::OsStr>) -> String {
    let text = text.as_ref().to_string_lossy();
    let word = shlex::Quoter::new().allow_nul(true).quote(&text);
    // The only error is a zero byte, which is allowed.
    word.unwrap_or_default().into_owned()
}
