//! Generates the command table of `docs/reference/redis-commands.md`.

use atoll_protocol::redis::{ACROSS_COMMANDS, COMMANDS};
use atoll_protocol::types::Requirement;

use super::table::BUILTINS;

/// The other commands of Redis 7.0, by group.
const MISSING: &[(&str, &str)] = &[
    ("string", "lcs"),
    ("key", "copy dump migrate move object randomkey restore sort sort_ro wait"),
    ("list", "blmove blmpop blpop brpop brpoplpush"),
    (
        "sorted set",
        "bzmpop bzpopmax bzpopmin zdiff zdiffstore zinter zintercard zinterstore zrangestore \
         zunion zunionstore",
    ),
    ("bitmap", "bitop"),
    ("HyperLogLog", "pfdebug pfselftest"),
    (
        "geo",
        "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember \
         georadiusbymember_ro geosearch geosearchstore",
    ),
    (
        "stream",
        "xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup \
         xrevrange xsetid xtrim",
    ),
    ("pub/sub", "spublish ssubscribe sunsubscribe"),
    ("script", "fcall fcall_ro"),
    (
        "server",
        "acl bgrewriteaof bgsave debug failover lastsave latency lolwut module monitor psync \
         replconf replicaof restore-asking save shutdown slaveof slowlog swapdb sync",
    ),
    ("cluster", "asking cluster readonly readwrite"),
];

/// The supported and the missing Redis commands, in Markdown.
pub fn command_table() -> String {
    let keyed = COMMANDS.iter().map(|command| (command.group, command.name, command.requirement));
    let builtins = BUILTINS.iter().map(|builtin| {
        let requirement = match (builtin.group, builtin.name) {
            ("script", _) => Requirement::Merged,
            (_, "watch") => Requirement::Serial,
            _ => Requirement::Any,
        };
        (builtin.group, builtin.name, requirement)
    });
    let across = ACROSS_COMMANDS
        .iter()
        .filter(|command| BUILTINS.iter().all(|builtin| builtin.name != command.name));
    let across = across.map(|command| (command.group, command.name, Requirement::Serial));
    let (mut commands, mut table) = (
        keyed.chain(builtins).chain(across).collect::<Vec<_>>(),
        String::from(
            "| group | serial and available | available only with `--if-absent local` | serial and merged | serial only |\n|---|---|---|---|---|\n",
        ),
    );
    while let Some(&(group, ..)) = commands.first() {
        let row: Vec<_> =
            commands.extract_if(.., |(command_group, ..)| *command_group == group).collect();
        let cell = |wanted: &[Requirement]| {
            let names = row.iter().filter(|(.., requirement)| wanted.contains(requirement));
            code(names.map(|(_, name, _)| *name))
        };
        let cells = [
            &[Requirement::Any, Requirement::Fields][..],
            &[Requirement::Existence],
            &[Requirement::Merged],
            &[Requirement::Serial],
        ]
        .map(cell);
        table += &format!("| {group} | {}|\n", cells.join("| "));
    }
    let limited = COMMANDS.iter().filter(|command| command.is_limited_to_one_key());
    table += &format!(
        "\n{}take several different keys only in a serial database.\n",
        code(limited.map(|command| command.name))
    );
    table += "\n| group | not supported |\n|---|---|\n";
    for (group, names) in MISSING {
        table += &format!("| {group} | {}|\n", code(names.split(' ')));
    }
    table
}

fn code<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(|name| format!("`{}` ", name.to_uppercase())).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_supported_command_is_listed_as_missing() {
        let table = super::command_table();
        for name in super::MISSING.iter().flat_map(|(_, names)| names.split(' ')) {
            assert_eq!(table.matches(&super::code([name].into_iter())).count(), 1, "{name}");
        }
    }

    #[test]
    fn the_manual_has_the_current_table() {
        let manual = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/redis-commands.md"
        ))
        .unwrap();
        assert!(manual.contains(&super::command_table()), "update it from `atoll redis commands`");
    }
}
