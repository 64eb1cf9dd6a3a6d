//! Two clients contend for a lease. Fencing numbers must grow, and holders must not overlap while the nodes' clocks are close
//! (I24).

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::serial::Outcome;
use atoll_protocol::serial::lease::{LeaseMachine, LeaseRequest, Tenure};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::Mutex;

use super::client::SerialClient;
use crate::check::serial::Told;
use crate::plan::FaultKind;
use crate::world::World;

/// Tenures do not overlap, and fencing numbers increase.
const INVARIANT: &str = "I24 a lease has one holder";

const KEY: &str = "lease";

/// The lease's TTL: long enough for a renewal between regions, and short enough for several holders in one run.
const TTL: Duration = Duration::from_secs(2);

/// Leases are tested only if no node's clock skew exceeds this, which keeps all clocks within a minute of each other.
const SKEW_MS_MAX: u64 = 25_000;

/// One in `EVERY` runs tests leases.
const EVERY: u64 = 3;

pub(super) fn contend(world: &World, span: Duration) {
    let plan = world.plan();
    let are_clocks_close = plan.knobs.skew_ms.iter().all(|skew| skew.unsigned_abs() <= SKEW_MS_MAX)
        && !plan.faults.iter().any(|fault| matches!(fault.kind, FaultKind::ClockJump { .. }));
    if !are_clocks_close || !plan.seed.is_multiple_of(EVERY) {
        return;
    }
    let (end, latest) = (world.exec.now().after(span), Arc::new(Mutex::new(None)));
    for latest in [latest.clone(), latest] {
        SerialClient::spawn(world, |mut client| async move {
            while client.exec.now() < end {
                hold_once(&mut client, &latest, end).await;
                client.admin.env.sleep(client.admin.env.jitter(TTL)).await;
            }
        });
    }
}

/// Takes the lease, renews it a few times, and releases or abandons it. `latest` is the last tenure of any client.
async fn hold_once(client: &mut SerialClient, latest: &Mutex<Option<Tenure>>, end: MonoTime) {
    let mut lease = LeaseMachine::new(TTL, client.admin.env.random_u64(), "client");
    let mut renewals = client.admin.prng.between(1, 8);
    while renewals > 0 && client.exec.now() < end {
        step(client, &mut lease).await;
        let (Some(tenure), now) = (lease.tenure(), client.exec.now()) else { continue };
        if tenure.until <= now {
            return;
        }
        renewals -= 1;
        if let Some(other) =
            latest.lock().replace(tenure).filter(|other| other.fence != tenure.fence)
        {
            client.recorder.reach("lease changed its holder");
            if other.fence > tenure.fence || now < other.until {
                client
                    .recorder
                    .find(INVARIANT, format!("at {now:?}: {tenure:?} follows {other:?}"));
            }
        }
    }
    if let (Some(release), Some(tenure)) = (lease.release(), lease.tenure())
        && client.admin.prng.per_mille(500)
    {
        *latest.lock() = Some(Tenure { until: client.exec.now(), ..tenure });
        client.write(KEY, release, Bytes::new()).await;
    }
}

async fn step(client: &mut SerialClient, lease: &mut LeaseMachine) {
    let (due, request) = lease.request();
    client.admin.env.sleep(due.since(client.exec.now())).await;
    let sent = client.exec.now();
    match request {
        LeaseRequest::Read => match client.read(KEY, None).await {
            Some(found) => drop(lease.on_read(
                client.exec.now(),
                found.as_ref().map(|(version, value)| (*version, &value[..])),
            )),
            None => lease.on_failed(client.exec.now()),
        },
        LeaseRequest::Write(change) => match client.write(KEY, change, lease.value().clone()).await
        {
            Some(Told::Outcome(Outcome::Applied(version))) => {
                lease.on_written(sent, client.exec.now(), version)
            }
            Some(Told::Outcome(_)) => lease.on_refused(),
            _ => lease.on_failed(client.exec.now()),
        },
    }
}
