//! The lifecycle of a connection: the events that end it.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use atoll_protocol::ids::Epoch;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::exchange::{Exchange, Stream};
use super::{Backend, Context, Protocol};
use crate::connections::Slot;
use crate::login::Caller;

/// Time for commands in flight when the node stops or disconnects a subscriber: their timeout, and a second to send the replies.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// While its client holds more memory than remains free, a connection that holds some is closed after this long without progress.
const STALL_MAX: Duration = Duration::from_secs(1);

/// The time without progress after which a client that only sends is considered deadlocked, and not merely slow.
const DEADLOCK_AFTER: Duration = Duration::from_secs(5);

enum Event {
    Ended,
    Stopping,
    Topology(Epoch),
    /// The connection was stalled at this position, this long ago.
    Stalled(usize, Duration),
}

/// Serves a connection until it ends or is evicted. Returns whether everything was answered.
pub(crate) async fn serve<P: Protocol>(
    backend: &Arc<Backend>,
    protocol: P,
    stream: &mut dyn Stream,
    caller: Caller,
    slot: &Arc<Slot>,
) -> bool {
    let context = Context::new(backend.clone(), caller, slot.clone());
    let mut exchange = Exchange::new(stream, slot, protocol, context);
    let after = |span, event| backend.host.env().sleep(span).map(|()| event).boxed();
    let topology_after = |epoch| backend.host.later_epoch(epoch).map(Event::Topology).boxed();
    // These are polled only when they are woken, and not with every command.
    let mut events = FuturesUnordered::from_iter([
        slot.evicted().map(|()| Event::Ended).boxed(),
        slot.timed_out().map(|()| Event::Ended).boxed(),
        backend.tasks.cancelled().map(|()| Event::Stopping).boxed(),
        topology_after(Epoch(0)),
    ]);
    let mut is_watched = false;
    poll_fn(|cx| {
        loop {
            if exchange.poll(cx).is_ready() {
                return Poll::Ready(true);
            }
            if exchange.close_if_unsubscribed(cx) {
                events.push(after(DRAIN_MAX, Event::Ended));
                continue;
            }
            if let Some(position) = exchange.stalled_at().filter(|_| !is_watched) {
                is_watched = true;
                events.push(after(STALL_MAX, Event::Stalled(position, STALL_MAX)));
            }
            match std::task::ready!(events.poll_next_unpin(cx)) {
                None | Some(Event::Ended) => return Poll::Ready(false),
                Some(Event::Stalled(position, _)) if exchange.stalled_at() != Some(position) => {
                    is_watched = false
                }
                Some(Event::Stalled(..)) if exchange.holds_scarce_memory() => {
                    backend.meter.count_eviction();
                    return Poll::Ready(false);
                }
                Some(Event::Stalled(position, duration)) => {
                    if duration >= DEADLOCK_AFTER {
                        exchange.close_if_deadlocked();
                    }
                    events.push(after(STALL_MAX, Event::Stalled(position, duration + STALL_MAX)));
                }
                Some(Event::Stopping) => {
                    exchange.close();
                    events.push(after(DRAIN_MAX, Event::Ended));
                }
                Some(Event::Topology(epoch)) => {
                    exchange.close_if_revoked();
                    events.push(topology_after(epoch));
                }
            }
        }
    })
    .await
}
