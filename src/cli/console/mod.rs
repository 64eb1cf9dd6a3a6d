//! The web console: `atoll console`, which logs in to it, and the admin routes that a node serves for it.
//!
//! Most routes return the JSON document of a command. `crates/console/web/src/api.ts` has their types.

mod open;
mod dev;
mod load;
mod reports;
mod topology;
mod overview;
mod reply;

use std::path::Path;

use atoll_gateway::console::WebConsole;
use atoll_node::server::node::GatewayHost;

pub(super) use open::{ConsoleArgs, console};

/// The console of a node. `dev_dir` is the directory of its `atoll dev` cluster, if it belongs to one.
pub(super) fn web_console(host: &GatewayHost, dev_dir: Option<&Path>) -> WebConsole {
    let mut routes = [
        overview::routes(host),
        topology::routes(),
        reports::keyspace_routes(),
        reports::maintenance_routes(),
    ]
    .concat();
    if let Some(dir) = dev_dir {
        routes.extend([dev::routes(host, dir), load::routes(host, dir)].concat());
    }
    WebConsole { files: &atoll_console::FILES, routes, is_dev: dev_dir.is_some() }
}
