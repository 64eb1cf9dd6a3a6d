//! Raises a condition while autoscaling cannot add the servers that it needs.

use std::time::Duration;

use atoll_protocol::report::ConditionKind;
use atoll_protocol::scale::{DcScaling, Decision, Group, Kind, ScaleChange, Server, Why};
use atoll_protocol::time::MonoTime;

use super::Scaling;

/// How long the scaling command may fail unreported. Single calls to a cloud's API fail now and then.
const COMMAND_GRACE: Duration = Duration::from_secs(30);

/// The state of the deciding node's conditions.
#[derive(Default)]
pub(super) struct Problems {
    command_fails_since: Option<MonoTime>,
}

impl Problems {
    pub(super) fn clear(&mut self, scaling: &Scaling) {
        self.command_fails_since = None;
        for kind in [ConditionKind::ScalingFails, ConditionKind::ScalingAtMaximum] {
            scaling.inner.deps.conditions.clear(kind, "");
        }
    }

    pub(super) fn update(
        &mut self,
        scaling: &Scaling,
        agreed: &DcScaling,
        group: &Group,
        decision: &Decision,
    ) {
        if agreed.paused.is_some() {
            return self.clear(scaling);
        }
        let failure = self.failure(scaling, agreed, group, decision).map(|cause| {
            format!("autoscaling fails: {cause}. It keeps trying; see `atoll scale status`")
        });
        let maximum = (*decision == Decision::Stay(Why::AtMost)).then(|| {
            let most = agreed.rules.per_rack_max;
            format!("more servers are needed than the maximum of {most} per rack; raise it with `atoll scale set DC --max N`")
        });
        let conditions = &scaling.inner.deps.conditions;
        for (kind, detail) in
            [(ConditionKind::ScalingFails, failure), (ConditionKind::ScalingAtMaximum, maximum)]
        {
            match detail {
                Some(detail) => conditions.raise(kind, "", detail),
                None => conditions.clear(kind, ""),
            }
        }
    }

    fn failure(
        &mut self,
        scaling: &Scaling,
        agreed: &DcScaling,
        group: &Group,
        decision: &Decision,
    ) -> Option<&'static str> {
        let now: MonoTime = scaling.inner.deps.env.mono();
        let is_awaited = |server: &Server| server.kind == Kind::Coming && server.told.is_none();
        let lacks_servers =
            matches!(decision, Decision::Out { .. } | Decision::Stay(Why::TooOften))
                || group.servers().any(is_awaited);
        if scaling.inner.provider.is_none() {
            return lacks_servers.then_some("this node has no `scale.command`");
        }
        let is_failing = scaling.inner.trouble.lock().is_some();
        self.command_fails_since = is_failing.then(|| self.command_fails_since.unwrap_or(now));
        let grace: Duration = agreed.rules.hastened(COMMAND_GRACE);
        if self.command_fails_since.is_some_and(|since| now.since(since) >= grace) {
            Some("the scaling command returns errors")
        } else if lacks_servers && agreed.has_too_many_unwanted(group.racks.len()) {
            Some("the scaling command does not terminate servers")
        } else {
            // Earlier failures are over once the latest order has joined.
            let mut latest = agreed
                .events
                .iter()
                .rev()
                .take_while(|event| !matches!(event.change, ScaleChange::Out(_)));
            let is_open = group.servers().any(is_awaited)
                || latest.any(|event| event.change == ScaleChange::Failed);
            (lacks_servers && is_open && agreed.failed_orders() > 0)
                .then_some("ordered servers did not join")
        }
    }
}
