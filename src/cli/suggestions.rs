//! What people type who know other stores: words that are no commands here, and arguments in another order.

use std::ffi::OsString;

use atoll_protocol::units::parse_span;

use crate::dev::parse_percent;

/// Words that are no commands of Atoll, with what to do instead.
const WORDS: [(&[&str], &str); 12] = [
    (&["decr", "incr", "increment"], "`atoll add KEY N` adds to a counter"),
    (&["hdel", "hincrby", "hset", "sadd", "srem", "zadd"], "`atoll edit KEY` changes a collection"),
    (&["lock"], "`atoll lease run NAME -- COMMAND` runs a command under a lock"),
    (&["insert", "store", "update", "upsert", "write"], "`atoll set KEY VALUE` writes a value"),
    (&["cat", "fetch", "read", "select"], "`atoll get KEY` reads a value"),
    (&["find", "keys", "list", "ls"], "`atoll scan` lists keys, `atoll keyspace list` keyspaces"),
    (&["copy", "import"], "`atoll load FILE` stores the rows of a file"),
    (&["create", "create-table", "table"], "`atoll keyspace create NAME` makes a keyspace"),
    (&["health", "info", "members", "nodes", "ping"], "`atoll status` shows every node"),
    (
        &["run", "serve", "server", "start", "up"],
        "`atoll dev` runs a cluster on this machine, `atoll node` one node",
    ),
    (
        &["down", "quit", "shutdown", "stop"],
        "`atoll dev stop` stops the cluster on this machine; a node stops at SIGTERM",
    ),
    (&["completion", "complete"], "`atoll completions SHELL` prints completions"),
];

/// What to do instead of `word`.
pub(super) fn instead_of(word: &str) -> Option<&'static str> {
    let word = word.to_ascii_lowercase();
    WORDS.iter().find(|(words, _)| words.contains(&word.as_str())).map(|(_, instead)| *instead)
}

/// The arguments in the order in which they are parsed.
///
/// - `atoll set -h` asks for help; behind a key, `-h` is a value. So is a `-k` at the end.
/// - `atoll fault delay eu us 50ms` names the links first, as `atoll fault partition` does.
pub(super) fn arranged(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let has_separator = arguments.iter().any(|word| word == "--");
    match arguments.as_mut_slice() {
        [_, command, last] if (command == "set" || command == "put") && last == "-h" => {
            *last = "--help".into();
        }
        [_, command, .., last]
            if (command == "set" || command == "put") && last == "-k" && !has_separator =>
        {
            arguments.insert(arguments.len() - 1, "--".into());
        }
        [_, fault, kind, sides @ ..] if fault == "fault" && (kind == "delay" || kind == "loss") => {
            let is_amount = |text: &OsString| {
                let text = text.to_string_lossy();
                parse_span(&text).is_ok() || parse_percent(&text).is_ok()
            };
            let amount = sides.iter().take(3).position(is_amount);
            if let Some(before) = amount.and_then(|amount| sides.get_mut(..=amount)) {
                before.rotate_right(1);
            }
        }
        _ => {}
    }
    arguments
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::args::Cli;

    #[test]
    fn none_is_a_command() {
        let cli = Cli::command();
        for word in WORDS.iter().flat_map(|(words, _)| words.iter()) {
            assert!(cli.find_subcommand(word).is_none(), "{word}");
        }
        assert!(instead_of("LS").is_some_and(|instead| instead.contains("atoll scan")));
        assert_eq!(instead_of("frobnicate"), None);
    }

    #[test]
    fn arguments_in_another_order() {
        let rows = [
            ("atoll set -h", "atoll set --help"),
            ("atoll set k -h", "atoll set k -h"),
            ("atoll set k -k", "atoll set k -- -k"),
            ("atoll set k -k users v", "atoll set k -k users v"),
            ("atoll get -h", "atoll get -h"),
            ("atoll fault delay eu us 50ms", "atoll fault delay 50ms eu us"),
            ("atoll fault delay 50ms eu us", "atoll fault delay 50ms eu us"),
            ("atoll fault loss eu 5% -o json", "atoll fault loss 5% eu -o json"),
            ("atoll fault partition eu us", "atoll fault partition eu us"),
        ];
        for (typed, parsed) in rows {
            let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
            assert_eq!(arranged(words(typed)), words(parsed), "{typed}");
        }
    }
}
