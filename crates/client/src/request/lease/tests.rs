//! A suspension of the machine counts against a lease, and ends the waits that began before it.

use std::pin::pin;
use std::time::Duration;

use atoll_protocol::serial::Version;
use atoll_protocol::serial::lease::Tenure;
use futures_util::FutureExt;
use tokio::sync::{mpsc, watch};

use super::{Handle, Lease};
use crate::runtime::{self, SUSPENDED, Stopwatch};
use crate::tests::within;

const TTL: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn a_lease_expires_during_a_suspension() {
    let clock = Stopwatch::start();
    let (_renewed, tenure) =
        watch::channel(Tenure { fence: Version(1), until: clock.now().after(TTL) });
    let handle = Handle { requests: mpsc::channel(1).0, releases: watch::channel(()).0 };
    let lease = Lease { clock, tenure, handle };
    let (mut lost, mut resumed) = (pin!(lease.lost()), pin!(runtime::resumed()));
    assert_eq!((lost.as_mut().now_or_never(), resumed.as_mut().now_or_never()), (None, None));

    SUSPENDED.set(TTL / 2);
    within(resumed).await;
    within(lease.expiring(TTL / 2)).await;
    assert_eq!(lost.as_mut().now_or_never(), None);

    SUSPENDED.set(TTL);
    assert_eq!(lease.remaining(), Duration::ZERO);
    within(lost).await;
}
