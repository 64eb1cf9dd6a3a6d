//! The login sessions of the web console. They are kept in the memory of one node, by the hash of their token.

use std::time::Duration;

use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::PasswordHash;
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

/// How long a console session lasts: enough for one work shift.
const LIFETIME: Duration = Duration::from_hours(12);

/// The maximum number of sessions per client name. A further login ends that name's oldest session, so that one caller cannot
/// displace the others.
const PER_NAME_MAX: usize = 32;

/// The maximum number of sessions. A further login evicts the oldest one, preferring client sessions.
const SESSIONS_MAX: usize = 1_024;

/// The console sessions on this node, oldest first.
#[derive(Default)]
pub(super) struct Sessions(Mutex<Vec<Session>>);

struct Session {
    token: PasswordHash,
    role: Role,
    credential: ConsoleCredential,
    expires: MonoTime,
}

/// An open console session.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConsoleLogin {
    /// The authenticated caller.
    pub role: Role,
    /// The credential used to log in. Revoking it ends the session.
    pub credential: ConsoleCredential,
    /// Its remaining lifetime.
    pub expires_in: Duration,
}

/// The credential that opened a console session.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConsoleCredential {
    /// A client's password.
    Password(PasswordHash),
    /// The certificate chain of the admin who created the link, in DER.
    Certificate(Vec<Vec<u8>>),
}

impl ConsoleCredential {
    pub(super) fn of_chain(chain: &[CertificateDer<'_>]) -> Self {
        Self::Certificate(chain.iter().map(|certificate| certificate.to_vec()).collect())
    }
}

impl Sessions {
    pub(super) fn open(
        &self,
        token: PasswordHash,
        role: Role,
        credential: ConsoleCredential,
        now: MonoTime,
    ) {
        let mut all = self.0.lock();
        all.retain(|session| now < session.expires);
        let displaced = if all.iter().filter(|session| session.role == role).count() >= PER_NAME_MAX
        {
            all.iter().position(|session| session.role == role)
        } else {
            let of_client =
                all.iter().position(|session| matches!(session.role, Role::Client { .. }));
            (all.len() >= SESSIONS_MAX).then_some(of_client.unwrap_or(0))
        };
        if let Some(index) = displaced {
            all.remove(index);
        }
        all.push(Session { token, role, credential, expires: now.after(LIFETIME) });
    }

    pub(super) fn find(&self, token: &PasswordHash, now: MonoTime) -> Option<ConsoleLogin> {
        let all = self.0.lock();
        let session =
            all.iter().find(|session| session.token == *token && now < session.expires)?;
        Some(ConsoleLogin {
            role: session.role.clone(),
            credential: session.credential.clone(),
            expires_in: session.expires.since(now),
        })
    }

    pub(super) fn close(&self, token: &PasswordHash) {
        self.0.lock().retain(|session| session.token != *token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_expire_and_clients_cannot_displace_an_admin() {
        let sessions = Sessions::default();
        let now = MonoTime::default();
        let open =
            |token, role| sessions.open(token, role, ConsoleCredential::Password(token), now);
        let client = |number: usize| {
            open(PasswordHash([0; 32]), Role::Client { name: number.to_string().parse().unwrap() })
        };
        let admin = PasswordHash([1; 32]);
        open(admin, Role::Admin { name: "ops".parse().unwrap() });
        (0..100).for_each(|_| client(0));
        assert_eq!(sessions.0.lock().len(), 1 + PER_NAME_MAX);
        (0..SESSIONS_MAX).for_each(client);
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
        assert!(sessions.find(&admin, now).is_some());
        assert!(sessions.find(&admin, now.after(LIFETIME)).is_none());
    }
}
