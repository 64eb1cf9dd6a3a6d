//! Login links for the web console: an admin registers one over QUIC, and the HTTP gateway redeems it.
//!
//! Invariant: a link is redeemed at most once. Only the hash of its token is kept, and only in memory.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::PasswordHash;
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;

/// How long a login link is valid: enough to start a browser, or to paste the link into one.
pub(super) const LINK_LIFETIME: Duration = Duration::from_secs(60);

/// The maximum number of unused login links. Adding another evicts the oldest.
const LINKS_MAX: usize = 64;

/// The unused links of one node, the oldest first.
#[derive(Default)]
pub(crate) struct ConsoleLinks(Mutex<VecDeque<ConsoleLink>>);

struct ConsoleLink {
    token: PasswordHash,
    chain: Vec<CertificateDer<'static>>,
    expires: MonoTime,
}

impl ConsoleLinks {
    /// Adds a link for the admin with the certificate `chain`.
    pub(super) fn add(
        &self,
        token: PasswordHash,
        chain: Vec<CertificateDer<'static>>,
        now: MonoTime,
    ) {
        let mut links = self.0.lock();
        links.retain(|link| link.token != token);
        if links.len() >= LINKS_MAX {
            links.pop_front();
        }
        links.push_back(ConsoleLink { token, chain, expires: now.after(LINK_LIFETIME) });
    }

    /// Removes a link, and returns the certificate chain of its admin unless it has expired.
    pub(crate) fn redeem(
        &self,
        token: &PasswordHash,
        now: MonoTime,
    ) -> Option<Vec<CertificateDer<'static>>> {
        let mut links = self.0.lock();
        let index = links.iter().position(|link| link.token == *token)?;
        links.remove(index).filter(|link| now < link.expires).map(|link| link.chain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_work_once_expire_and_are_bounded() {
        let (links, now) = (ConsoleLinks::default(), MonoTime::default());
        (0..).take(LINKS_MAX + 1).for_each(|n| links.add(PasswordHash([n; 32]), Vec::new(), now));
        let works = |n, age| {
            links.redeem(&PasswordHash([n; 32]), now.after(Duration::from_secs(age))).is_some()
        };
        assert_eq!(
            [works(0, 0), works(1, 59), works(1, 59), works(2, 60)],
            [false, true, false, false]
        );
    }
}
