//! Text formats that the node, the command line and the load generator share.

#![forbid(unsafe_code)]

mod table;
mod size;
mod rate;
mod escape;
mod traffic;

pub use escape::escape;
pub use rate::bit_rate;
pub use size::size;
pub use table::{Align, Columns};
pub use traffic::{parse_traffic, read_traffic_text};
