//! Groups the commands in `atoll --help`. clap has only one heading for all subcommands, so each group is rendered on its own.

use clap::Command;

use super::HELP_WIDTH_MAX;

/// Every command is in exactly one group.
pub(super) const GROUPS: [(&str, &[&str]); 8] = [
    ("Development commands", &["dev", "demo", "fault", "sim"]),
    (
        "Data commands",
        &[
            "set", "get", "delete", "put", "touch", "add", "edit", "patch", "batch", "lease",
            "scan", "query", "watch", "changes",
        ],
    ),
    ("Import and backup commands", &["load", "export", "backup"]),
    ("Set-up commands", &["init", "install", "node", "config", "cert"]),
    (
        "Keyspace and access commands",
        &["app", "keyspace", "index", "redis", "password", "client", "audit"],
    ),
    ("Monitoring commands", &["status", "top", "console", "ring", "explain"]),
    (
        "Maintenance commands",
        &["topology", "upgrade", "scale", "repair", "hints", "tombstones", "storage"],
    ),
    ("Help commands", &["completions", "man", "help"]),
];

/// `cli` with grouped commands in its help.
pub(super) fn grouped(cli: Command) -> Command {
    let summary = |name: &&'static str| match cli.find_subcommand(name) {
        Some(command) => command.clone(),
        None => Command::new(name).about("Print this message, or the help of a command"),
    };
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in GROUPS {
        let list = Command::new("atoll")
            .subcommands(
                names
                    .iter()
                    .map(summary)
                    .zip(0..)
                    .map(|(command, order)| command.display_order(order)),
            )
            .disable_help_subcommand(true)
            .max_term_width(HELP_WIDTH_MAX)
            .help_template("{subcommands}")
            .render_help()
            .to_string();
        template += &format!("{heading}:\n  {}\n\n", list.trim());
    }
    cli.help_template(template + "Options:\n{options}{after-help}")
}
