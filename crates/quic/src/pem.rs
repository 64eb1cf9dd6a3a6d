//! Readable errors for PEM files.

use rustls::pki_types::pem::Error;

/// Returns a readable message for `error`. The library's own message prints the offending line as a list of numbers.
pub(crate) fn describe(error: &Error) -> String {
    match error {
        Error::MissingSectionEnd { .. } | Error::IllegalSectionStart { .. } => {
            "a PEM section is truncated or malformed".to_owned()
        }
        Error::Base64Decode(_) => "a PEM section is not valid base64".to_owned(),
        other => other.to_string(),
    }
}
