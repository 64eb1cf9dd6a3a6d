//! Table-driven tests of routing and retry decisions. The SDK's tests and the simulator cover whole requests.

mod cost;
mod gates;
mod hedges;
mod retry;
mod routing;
mod window;

use crate::ids::Name;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}
