//! What one change of the topology costs: time and bytes, beside the plan and the minimum.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use atoll_client::{Client, Name};
use rig::{Failure, median};
use serde_json::Value;

use super::watch::Watch;

const MIB: f64 = 1_048_576.0;

/// A change that has begun.
pub(super) struct Cost {
    plan: Value,
    began: Instant,
    copied: Copied,
    joint_times: usize,
}

/// By node, the bytes that repair has moved, and those of them between datacenters. Copies for new owners are among them.
type Copied = BTreeMap<Name, [u64; 2]>;

impl Cost {
    /// `plan` is what `atoll topology plan` has said of the change.
    pub(super) async fn begin(plan: Value, admin: &Client, watch: &Watch) -> Result<Self, Failure> {
        let (copied, joint_times) = (copied(admin).await?, watch.seen().joint_times.len());
        Ok(Self { plan, began: Instant::now(), copied, joint_times })
    }

    /// Prints it, once the change has ended. `minimum` are the bytes of keys and values that had to move.
    pub(super) async fn report(
        self,
        (name, minimum): (&str, u64),
        admin: &Client,
        watch: &Watch,
    ) -> Result<(), Failure> {
        let took = self.began.elapsed().as_secs_f64();
        let now = copied(admin).await?;
        let [all, far] = [0, 1].map(|counter| {
            let before = |node| self.copied.get(node).map_or(0, |bytes| bytes[counter]);
            let grown = now.iter().map(|(node, bytes)| bytes[counter].saturating_sub(before(node)));
            grown.sum::<u64>() as f64
        });
        println!(
            "{name}: {took:.0} s; {:.0} MiB copied, {:.2} x the minimum, {:.0} MiB of it between datacenters",
            all / MIB,
            all / minimum as f64,
            far / MIB
        );
        let planned = |member| self.plan[member].as_f64();
        if let (Some(bytes), Some(seconds)) = (planned("bytes"), planned("seconds")) {
            let is_known = self.plan["speed_is_known"] == true;
            let guess = if is_known { "" } else { " (it had to guess the speed)" };
            let (bytes, seconds) = (bytes / all, seconds / took);
            println!("  the plan said {bytes:.2} x the bytes and {seconds:.2} x the time{guess}");
        }
        let joint_times = watch.seen().joint_times.split_off(self.joint_times);
        if let Some(longest) = joint_times.iter().max() {
            let usual = median(joint_times.iter().map(Duration::as_secs_f64));
            let (count, longest) = (joint_times.len(), longest.as_secs_f64());
            println!("  {count} partitions were joint for {usual:.1} s, at most {longest:.1} s");
        }
        Ok(())
    }
}

async fn copied(admin: &Client) -> Result<Copied, Failure> {
    let reports = admin.activity().await?.into_iter();
    let counted = reports.filter_map(|report| {
        let activity = report.told.ok()?;
        let counters = ["repair_bytes", "repair_bytes_between_datacenters"];
        Some((report.node, counters.map(|name| activity.counter(name).unwrap_or(0))))
    });
    Ok(counted.collect())
}
