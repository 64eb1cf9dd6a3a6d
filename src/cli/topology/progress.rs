//! `atoll topology show --wait`: waits until all data has moved.

use std::time::Duration;

use atoll_client::{Client, Error as ClientError, Topology};

use crate::cli::meter::Meter;
use crate::operator::{MoveBacklog, wait_until_known};

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until no partition moves and no keyspace gets other replicas; returns the topology then.
pub(super) async fn wait(client: &Client, meter: &mut Meter<'_>) -> Result<Topology, ClientError> {
    loop {
        let topology = client.topology().await?;
        if topology.moves().len() + topology.factor_changes().count() == 0 {
            if let Some(warning) = wait_until_known(client, topology.epoch()).await {
                meter.say(&warning);
            }
            return Ok(topology);
        }
        meter.show(&MoveBacklog::of(client, &topology).await);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
