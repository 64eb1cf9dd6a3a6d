//! What TLS clients require of a gateway certificate.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use atoll_node::control::pki::issue::{PemCertificate, Validity};

use crate::cli::exit::Error;
use crate::cli::layout::{CA, GATEWAY_CA};
use crate::cli::output::Console;

/// The longest validity of a server certificate that Apple's systems accept, also from a private CA.
const APPLE_VALIDITY_MAX: Duration = Duration::from_secs(825 * 24 * 60 * 60);

/// Warns if common clients would reject a gateway certificate that `ca_dir` has signed for `validity`.
pub(super) fn warn_of_rejection(
    ca_dir: &Path,
    validity: Validity,
    console: &mut Console,
) -> Result<(), Error> {
    // Certificates are backdated by an hour, so `--days 825` is already too long.
    if validity.not_after > validity.not_before.after(APPLE_VALIDITY_MAX) {
        console.talk("warning: macOS and iOS reject gateway certificates that are valid for more than 825 days; to support them, run `atoll cert renew --days 824` on these files");
    }
    warn_of_ed25519(ca_dir, console)
}

/// Warns if many clients would reject the gateway certificates that `ca_dir` signs.
pub(in crate::cli) fn warn_of_ed25519(ca_dir: &Path, console: &mut Console) -> Result<(), Error> {
    if !ca_dir.join(GATEWAY_CA).exists() && PemCertificate::read(&ca_dir.join(CA))?.uses_ed25519() {
        console.talk("warning: browsers and Java 11 reject this CA's Ed25519 signatures; to support them, run `atoll cert gateway-ca`");
    }
    Ok(())
}

pub(in crate::cli) fn parse_host(text: &str) -> Result<String, &'static str> {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_name = text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label);
    if is_name || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("expected a DNS name or an IP address, without scheme or port")
    }
}

/// Whether a certificate for `names` is valid for the `host` of a URL.
pub(in crate::cli) fn covers(names: &[String], host: &str) -> bool {
    let host = host.trim_matches(['[', ']', '.']);
    names.iter().any(|name| match (host.parse::<IpAddr>(), name.strip_prefix("*.")) {
        (Ok(address), _) => name.parse() == Ok(address),
        (Err(_), Some(domain)) => {
            host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        (Err(_), None) => name.eq_ignore_ascii_case(host),
    })
}
