//! Storage quotas (I63).

use atoll_sim::run::Drill;

use crate::builder::Scenario;

#[test]
#[ignore = "slow"]
fn a_flood_stops_near_the_quota_until_it_deletes() {
    Scenario::nodes(3).seeds(1..=2).drill(Drill::QuotaFlood);
}
