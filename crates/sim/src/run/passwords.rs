//! An administrator who rotates a client's passwords under faults, each time at another node.
//!
//! Once everything has healed (I34), every node has the passwords whose creation was acknowledged, and none whose revocation was.

use std::collections::BTreeMap;

use atoll_protocol::change::{Change, Reason};
use atoll_protocol::ids::Name;
use atoll_protocol::topology::{PasswordEdit, PasswordHash, PasswordId};
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;

use super::admin::Admin;
use crate::record::Recorder;

/// After rotations under faults, every node has each password whose creation was acknowledged, and
/// none whose revocation was.
const INVARIANT: &str = "I34 a password is valid until it is revoked";

/// The passwords of one client.
pub(super) struct Rotation {
    name: Name,
    attempts: u8,
    /// Whether each password must be valid. Passwords whose last change has an unknown outcome are omitted.
    expected: BTreeMap<PasswordId, bool>,
}

impl Rotation {
    pub(super) fn new(name: Name) -> Self {
        Self { name, attempts: 0, expected: BTreeMap::new() }
    }

    /// Creates or revokes one password at any of the first `nodes`.
    pub(super) async fn step(&mut self, admin: &mut Admin, nodes: usize) {
        let name = self.name.clone();
        let valid: Vec<_> = self.expected.iter().filter(|(_, is_valid)| **is_valid).collect();
        let revokes = valid.len() > 1 || admin.prng.per_mille(500);
        let (id, edit) = match valid.last().filter(|_| revokes) {
            Some(&(&id, _)) => (id, PasswordEdit::Revoke { name, id: Some(id) }),
            None => {
                let Some(number) = self.attempts.checked_add(1) else { return };
                self.attempts = number;
                let hash = PasswordHash([number; 32]);
                (hash.id(), PasswordEdit::Create { name, hash, created: admin.env.wall() })
            }
        };
        let creates = matches!(edit, PasswordEdit::Create { .. });
        let (node, request) = (admin.prng.index(nodes), Request::Change(Change::Password(edit)));
        match admin.ask(node, &request, Bytes::new()).await.map(|(reply, _)| reply) {
            Some(Reply::Changed(Ok(_))) => self.expected.insert(id, creates),
            Some(Reply::Changed(Err(rejection))) if rejection.reason != Reason::Undecided => {
                self.expected.insert(id, !creates)
            }
            _ => self.expected.remove(&id),
        };
    }

    /// Compares the passwords of the first `nodes` with the acknowledged changes.
    pub(super) async fn check(&self, admin: &mut Admin, nodes: usize, recorder: &Recorder) {
        for node in 0..nodes {
            let reply = admin.ask(node, &Request::Passwords, Bytes::new()).await;
            let Some((Reply::Passwords(listed), _)) = reply else { continue };
            for (id, is_valid) in &self.expected {
                if listed.iter().any(|password| password.id == *id) != *is_valid {
                    let verb = if *is_valid { "lacks" } else { "accepts" };
                    return recorder.find(INVARIANT, format!("n{node} {verb} password {id}"));
                }
            }
        }
    }
}
