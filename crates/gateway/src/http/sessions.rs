//! The login sessions of the web console. They are kept in the memory of one node, by the hash of their token.

use std::sync::Arc;
use std::time::Duration;

use atoll_client::admin::{Password, PasswordHash};
use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use crate::login::Caller;

/// Distinguishes session tokens from passwords.
pub(super) const SESSION_PREFIX: &str = "session.";

/// One shift.
const LIFETIME: Duration = Duration::from_hours(12);

/// Sessions of one name. A further login ends the oldest, so that one caller cannot displace the others.
const PER_NAME_MAX: usize = 32;

/// All sessions. A further login ends the oldest, of a client if there is one.
const SESSIONS_MAX: usize = 1_024;

/// The oldest first.
#[derive(Default)]
pub(super) struct Sessions(Mutex<Vec<Arc<Session>>>);

pub(super) struct Session {
    token: PasswordHash,
    pub(super) role: Role,
    pub(super) credential: Credential,
    pub(super) expires: MonoTime,
}

/// What a session was opened with. Revoking it ends the session.
pub(super) enum Credential {
    Password(PasswordHash),
    Certificate(Caller),
}

impl Sessions {
    /// Opens a session, and returns its token.
    pub(super) fn open(&self, role: Role, credential: Credential, now: MonoTime) -> String {
        let text = format!("{SESSION_PREFIX}{}", Password::generate().as_str());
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
        let token = Password::hash_of(text.as_bytes());
        all.push(Arc::new(Session { token, role, credential, expires: now.after(LIFETIME) }));
        text
    }

    pub(super) fn find(&self, token: &[u8], now: MonoTime) -> Option<Arc<Session>> {
        let token = Password::hash_of(token);
        self.0
            .lock()
            .iter()
            .find(|session| session.token == token && now < session.expires)
            .cloned()
    }

    pub(super) fn close(&self, session: &Session) {
        self.0.lock().retain(|other| other.token != session.token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_expire_and_clients_cannot_displace_an_admin() {
        let (sessions, now) = (Sessions::default(), MonoTime::default());
        let open = |role| sessions.open(role, Credential::Password(PasswordHash([0; 32])), now);
        let client =
            |number: usize| open(Role::Client { name: number.to_string().parse().unwrap() });
        let admin = open(Role::Admin { name: "ops".parse().unwrap() });
        (0..100).for_each(|_| drop(client(0)));
        assert_eq!(sessions.0.lock().len(), 1 + PER_NAME_MAX);
        (0..SESSIONS_MAX).for_each(|number| drop(client(number)));
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
        assert!(sessions.find(admin.as_bytes(), now).is_some());
        assert!(sessions.find(admin.as_bytes(), now.after(LIFETIME)).is_none());
    }
}
