//! Pushes metrics to an OpenTelemetry collector.

use std::time::Duration;

use crate::request::service::Service;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::telemetry::Collector;

/// How long a collector may take.
const PUSH_MAX: Duration = Duration::from_secs(10);

/// Pushes what `service` measures to `collector`, once per `interval`, until the node stops.
pub(crate) fn push_metrics(
    env: Env,
    tasks: &Tasks,
    service: Service,
    collector: Collector,
    interval: Duration,
) {
    tracing::info!(%collector, ?interval, "metrics are pushed");
    tasks.spawn_until_stopped("otlp", async move {
        let mut had_trouble = false;
        loop {
            env.sleep(interval).await;
            let message = service.otlp_metrics().await;
            let deadline = env.mono().after(PUSH_MAX);
            let pushed = env.until(deadline, collector.send("/v1/metrics", message)).await;
            let trouble = match pushed {
                Some(Ok(())) => None,
                Some(Err(error)) => Some(error),
                None => Some(format!("it did not answer within {PUSH_MAX:?}")),
            };
            // One line when it begins, and one when it is over.
            match &trouble {
                Some(error) if !had_trouble => {
                    tracing::warn!(%collector, error, "metrics are not taken; check telemetry.otlp");
                }
                None if had_trouble => tracing::info!(%collector, "metrics are taken again"),
                _ => {}
            }
            had_trouble = trouble.is_some();
        }
    });
}
