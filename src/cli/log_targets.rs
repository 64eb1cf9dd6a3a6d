//! Keeps log filters with released module paths working, such as `atolldb::repair=debug`.
//!
//! A log target is a module path, and a directive matches every target that it is a prefix of. The longest match wins.

/// Released module paths below `atolldb`, with the current ones below `atoll_node`.
const MOVED: &[(&str, &str)] = &[
    ("admin", "server::admin"),
    ("cert", "control::pki::issue"),
    ("changes", "control::changes"),
    ("clocks", "cluster::clocks"),
    ("cluster", "cluster::state"),
    ("conditions", "telemetry::conditions"),
    ("config", "server::config"),
    ("coordinator", "request::coordinator"),
    ("counters", "telemetry::counters"),
    ("credentials", "control::pki::reload"),
    ("deps", "deps"),
    ("directory", "healing::data_dir"),
    ("disk", "runtime::disk"),
    ("durations", "telemetry::request_latency"),
    ("elastic", "control::autoscale::model"),
    ("env", "runtime::env"),
    ("epochs", "control::topology"),
    ("frontiers", "store::frontiers"),
    ("handoff", "healing::handoff"),
    ("logging", "runtime::logging"),
    ("membership", "cluster::membership"),
    ("meta", "store::meta"),
    ("moves", "control::rebalance"),
    ("net", "cluster::net"),
    ("node", "server::node"),
    ("per_node", "runtime::per_node"),
    ("purge", "healing::purge"),
    ("repair", "healing::repair"),
    ("replica", "store::replica"),
    ("scale", "control::autoscale"),
    ("scrub", "healing::scrub"),
    ("service", "request::service"),
    ("service::apply", "request::service::peer::apply"),
    ("service::control", "request::service::admin"),
    ("service::introductions", "request::service::peer::introductions"),
    ("service::keyspaces", "request::service::admin::create"),
    ("service::keyspaces", "request::service::keyspace_sync"),
    ("service::keyspaces", "request::service::peer::gossip"),
    ("service::topology", "request::service::admin::topology"),
    ("tasks", "runtime::tasks"),
    ("telemetry::otlp", "telemetry::otlp"),
    ("telemetry::traces", "telemetry::traces"),
    ("throttle", "runtime::throttle"),
    ("workers", "runtime::workers"),
];

/// `filter`, preceded by a directive for the current path of each module that it matches by its released path.
pub(super) fn with_current_targets(filter: &str) -> String {
    let mut directives: Vec<_> = filter.split(',').map(split_target).collect();
    // Of two directives for one target the later one wins, so the more specific one must come last.
    directives.sort_by_key(|(target, _)| target.len());
    let mut translated = String::new();
    for (target, rest) in directives {
        for current in current_targets(target) {
            translated.extend([&current, rest, ","]);
        }
    }
    translated + filter
}

/// Splits `target[span]=level` after the target.
fn split_target(directive: &str) -> (&str, &str) {
    let directive = directive.trim();
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

fn current_targets(target: &str) -> Vec<String> {
    if target.trim_end_matches(':') == "atolldb" {
        return vec!["atoll_node".to_owned()];
    }
    let Some(path) = target.strip_prefix("atolldb::") else { return Vec::new() };
    let current = |(old, new): &(&str, &str)| {
        let suffix = path.strip_prefix(old).or(old.starts_with(path).then_some(""))?;
        Some(format!("atoll_node::{new}{suffix}"))
    };
    MOVED.iter().filter_map(current).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn released_filters_select_the_same_modules() {
        let rows = [
            ("info,atolldb::repair=debug", "healing::repair::rounds", true),
            ("info,atolldb::repair=debug", "healing::purge", false),
            ("atolldb::repair::rounds=debug", "healing::repair::rounds", true),
            ("atolldb::repair::rounds=debug", "healing::repair::serve", false),
            ("atolldb::moves", "control::rebalance", true),
            ("atolldb::rep=debug", "store::replica", true),
            ("atolldb=debug", "cluster::net", true),
            ("atolldb::net=off,atolldb=debug", "cluster::net", false),
            ("atolldb::cluster=debug", "cluster::net", false),
            ("atolldb::telemetry=debug", "telemetry::conditions", false),
            (
                "atolldb::service::apply=debug,atolldb::service=off",
                "request::service::peer::apply",
                true,
            ),
            ("atolldb=debug,atoll_node::healing=warn", "healing::repair", false),
        ];
        for (filter, module, expected) in rows {
            let targets: Targets = with_current_targets(filter).parse().unwrap();
            let is_enabled = targets.would_enable(&format!("atoll_node::{module}"), &Level::DEBUG);
            assert_eq!(is_enabled, expected, "{filter}: {module}");
        }
        assert_eq!(with_current_targets("warn,quinn=debug"), "warn,quinn=debug");
    }

    #[test]
    fn every_current_path_is_a_module_of_the_node() {
        for (_, module) in MOVED {
            let path = Path::new("crates/node/src").join(module.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{module}");
        }
    }
}
