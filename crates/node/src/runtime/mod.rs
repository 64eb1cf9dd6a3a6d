//! Time, tasks, disk and logging. The simulator replaces what `env` and `disk` are built on.

pub mod workers;
pub(crate) mod read_memory;
pub mod throttle;
pub mod pacer;
pub mod per_node;
pub mod tasks;
pub(crate) mod join;
pub mod disk;
pub(crate) mod sharded;
pub mod env;
pub mod logging;
