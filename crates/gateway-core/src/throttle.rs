//! Rate-limits failed logins by source address.
//!
//! The limit is consulted only after a password has failed, so a misconfigured client cannot lock out its neighbours behind the same
//! proxy. It tells such clients to back off and bounds the log; the length of a password is what prevents guessing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use parking_lot::RwLock;

/// Failures in a row before the limit applies.
const BURST: u32 = 10;

/// Time after which one more failure is allowed.
const INTERVAL: Duration = Duration::from_secs(1);

/// Addresses that are tracked. Failures from further ones count as over the limit.
const ADDRESSES_MAX: usize = 1_024;

/// For each address, the time at which its failures will have been forgiven.
#[derive(Default)]
pub(crate) struct FailedLogins(RwLock<BTreeMap<IpAddr, MonoTime>>);

impl FailedLogins {
    /// Records a failure, and returns whether it is within the limit.
    pub(crate) fn allow(&self, address: IpAddr, now: MonoTime) -> bool {
        let mut addresses = self.0.write();
        if addresses.len() >= ADDRESSES_MAX && !addresses.contains_key(&address) {
            addresses.retain(|_, forgiven| *forgiven > now);
            if addresses.len() >= ADDRESSES_MAX {
                return false;
            }
        }
        let forgiven = addresses.entry(address).or_insert(now);
        let next = now.max(*forgiven).after(INTERVAL);
        let is_allowed = next.since(now) <= INTERVAL * BURST;
        if is_allowed {
            *forgiven = next;
        }
        is_allowed
    }

    /// Forgets the failures of an address that has logged in.
    pub(crate) fn reset(&self, address: IpAddr) {
        let has_failed = self.0.read().contains_key(&address);
        if has_failed {
            self.0.write().remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_gets_a_burst_and_then_a_steady_rate() {
        let (logins, start) = (FailedLogins::default(), MonoTime::default());
        let address = |number: u32| IpAddr::from(number.to_be_bytes());
        let allowed = |number, now| (0..50).filter(|_| logins.allow(address(number), now)).count();
        assert_eq!(
            [allowed(1, start), allowed(2, start), allowed(1, start.after(3 * INTERVAL))],
            [10, 10, 3]
        );
        logins.reset(address(2));
        assert_eq!(allowed(2, start), 10);
        let tracked = (3..5_000).filter(|number| logins.allow(address(*number), start)).count();
        assert_eq!(tracked, ADDRESSES_MAX - 2);
        assert_eq!(allowed(5_000, start.after(INTERVAL)), 10, "forgiven addresses are dropped");
    }
}
