//! An administrator who changes the cluster during an upgrade, and then finalizes it.
//!
//! No node may be sent what it cannot decode (I36).

use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_KEYSPACE_NAME};
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::KeyspaceSettings;
use atoll_protocol::wire::methods::{AlterKeyspace, GetBuild};
use atoll_protocol::wire::{Call, Reply, Request};
use bytes::Bytes;

use super::admin::Admin;
use super::finalization::{finalize, may_finalize_under_faults};
use super::passwords::Rotation;
use super::serial::definition;
use crate::world::World;

/// Attempts to use each feature in a run.
const ATTEMPTS: u32 = 4;

/// Starts the administrator if the plan starts during an upgrade. Its requests are spread over `span`.
pub(super) fn try_new_features(world: &World, span: Duration) {
    // Also skip plans with an incident, which needs a cluster without other administrators.
    if !world.plan().knobs.is_upgrading() || world.plan().workload.incident.is_some() {
        return;
    }
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let nodes = world.members().len();
    let recorder = world.recorder.clone();
    let name = Name::new("adopter").expect("it is a name");
    // Skip password rotation in plans with keyspace changes, which already rotate passwords with the same IDs.
    let mut passwords =
        (world.plan().workload.data.keyspace_changes == 0).then(|| Rotation::new(name.clone()));
    let create = Request::CreateSerialKeyspace(definition(name, Conflict::Lww), Grouping::WholeKey);
    let may_finalize = may_finalize_under_faults(world.plan());
    let env = admin.env.clone();
    let work = async move {
        let began = env.mono();
        let attempts = async {
            for _ in 0..ATTEMPTS {
                admin.env.sleep(admin.env.jitter(span / (2 * ATTEMPTS))).await;
                let node = admin.prng.index(nodes);
                if let Some((Reply::KeyspaceCreated { .. }, _)) =
                    admin.ask(node, &create, Bytes::new()).await
                {
                    recorder.reach("serial keyspace accepted");
                }
                if let Some((Reply::Call(_), _)) =
                    admin.ask(node, &set_comment(), Bytes::new()).await
                {
                    recorder.reach("extended setting accepted");
                }
                admin
                    .ask(node, &Request::Call(Call::new(&GetBuild::default())), Bytes::new())
                    .await;
                if let Some(passwords) = &mut passwords {
                    passwords.step(&mut admin, nodes).await;
                }
            }
        };
        // The attempts can take all of the span, if one of them waits for a dead node.
        env.until(began.after(if may_finalize { span * 3 / 4 } else { span }), attempts).await;
        if may_finalize
            && env.until(began.after(span), finalize(&mut admin, nodes, &recorder)).await.is_some()
        {
            recorder.reach("upgrade finalized under faults");
        }
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
}

/// A change that needs version 8 of the topology document format.
pub(super) fn set_comment() -> Request {
    let mut settings = KeyspaceSettings::default();
    settings.comment = Some("upgraded".to_owned());
    let keyspace = Name::new(DEFAULT_KEYSPACE_NAME).expect("it is a name");
    Request::Call(Call::new(&AlterKeyspace::new(keyspace, settings)))
}
