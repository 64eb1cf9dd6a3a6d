//! Datacenters that look dead from the node that was asked. Only the link to them may be cut, so they are asked directly.

use std::time::Duration;

use atoll_client::{ClusterView, NodeReport, NodeState};
use atoll_protocol::ids::Name;
use futures_util::future::join_all;

use super::conditions::{self, NodeCondition};
use super::health::Health;
use crate::cli::common::ConnectArgs;
use crate::cli::context::connect_as_admin_if_possible;

/// Longest wait for one of them: a handshake and three requests across an ocean.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Replaces the reports on nodes that are down with what their own datacenter says, where that finds them up, and adds their conditions.
pub(super) async fn complete(
    connection: &ConnectArgs,
    view: &ClusterView,
    reports: &mut [NodeReport],
    conditions: &mut Vec<NodeCondition>,
) {
    let asked_in = reports
        .iter()
        .find(|report| report.node == view.answered_by)
        .map(|report| report.dc.clone());
    let doubtful = Health::of(view, reports).dcs.into_iter();
    let doubtful = doubtful
        .filter(|dc| (dc.without_quorum > 0 || dc.up == 0) && Some(&dc.dc) != asked_in.as_ref());
    let answers =
        join_all(doubtful.map(|dc| tokio::time::timeout(TIMEOUT, ask(connection, dc.dc)))).await;
    for (far_reports, far_conditions) in answers.into_iter().flatten().flatten() {
        for far in far_reports.into_iter().filter(|far| matches!(far.state, NodeState::Up(_))) {
            let is_corrected = |near: &&mut NodeReport| {
                near.node == far.node && matches!(near.state, NodeState::Down { .. })
            };
            if let Some(near) = reports.iter_mut().find(is_corrected) {
                conditions.extend(
                    far_conditions.iter().filter(|condition| condition.node == far.node).cloned(),
                );
                *near = far;
            }
        }
    }
}

async fn ask(connection: &ConnectArgs, dc: Name) -> Option<(Vec<NodeReport>, Vec<NodeCondition>)> {
    let connection = ConnectArgs {
        profile: connection.profile.clone(),
        dc: Some(dc),
        deadline: connection.deadline,
    };
    let client = connect_as_admin_if_possible(&connection).await.ok()?;
    let (reports, conditions) = tokio::join!(client.status(), conditions::ask(&client));
    client.close().await;
    Some((reports.ok()?, conditions.unwrap_or_default()))
}
