use clap::CommandFactory;
use clap::error::ErrorKind;

use super::*;

fn parse(line: &str) -> Result<Command, clap::Error> {
    let words = line.split_whitespace();
    Cli::try_parse_from(std::iter::once("atoll").chain(words)).map(|cli| cli.command)
}

#[test]
fn the_definition_is_sound() {
    Cli::command().debug_assert();
}

#[test]
fn every_command_is_in_one_group_of_the_help() {
    let mut cli: clap::Command = Cli::command();
    cli.build();
    let mut commands: Vec<&str> = cli.get_subcommands().map(clap::Command::get_name).collect();
    let mut grouped: Vec<&str> = groups::GROUPS.map(|(_, names)| names).concat();
    commands.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(commands, grouped);
    let help: String =
        Cli::from_arguments(&["atoll".into(), "--help".into()]).unwrap_err().to_string();
    assert!(help.contains("\nSet-up commands:\n  init "), "{help}");
}

#[test]
fn what_can_be_typed() {
    let lines = [
        "put k v",
        "put k -",
        "put k --file f --ttl 7d --level each_quorum --keyspace users -o json",
        "get k --level LOCAL_QUORUM+2 -o raw --profile p --dc eu --deadline 500ms",
        "get k -o context",
        "delete k -o table",
        "add k -1 --once new",
        "edit k --type hash --add a=-1 --add b=2 --set c=d --remove e --ttl 1h",
        "batch",
        "batch f.jsonl -k users --level quorum",
        "load f.csv --concurrency 256 --progress p --format tsv",
        "status --check -o json",
        "status --storage",
        "status --storage -o json",
        "config print f",
        "ring",
        "ring k --keyspace users",
        "explain k",
        "keyspace create users --rf eu=3,us=2 --conflict lww --ttl 30d --record-bytes-max 4096",
        "keyspace create users --rf eu=3 --rf us=2",
        "keyspace list",
        "keyspace show users",
        "hints list",
        "hints drop eu-1 -o json",
        "repair status -o json",
        "tombstones",
        "tombstones -o json --dc eu",
        "node --config f --allow-faults --wan --watch-stdin --workers 4 --log-format json --log info,atoll_quic=debug",
        "config check f",
        "config new eu-1 --topology f",
        "topology plan --remove eu-1 --apply",
        "topology apply --remove eu-1 --weigh eu-2=2 -o json",
        "topology remove eu-1 --lost",
        "storage verify d -o json",
        "storage dump f --limit 10 -o json",
        "cert all --topology f --dir d --client web --admin me --days 90",
        "cert ca --cluster demo",
        "cert node eu-1 --cluster demo --dc eu --rack a --out d --days 10",
        "cert client app --cluster demo --ca-dir d",
        "cert admin me --cluster demo",
        "cert show f -o json",
        "dev",
        "dev --topology f --dir d --wan --no-restart",
        "dev kill eu --dir d",
        "dev --dir d stop eu-1",
        "dev start eu",
        "demo",
        "fault partition eu us",
        "fault partition eu-1",
        "fault delay 50ms eu us",
        "fault loss 5% eu",
        "fault heal",
        "fault show -o json",
    ];
    for line in lines {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn what_cannot_be_typed_says_why() {
    let rows = [
        ("get k --level MOST", "LOCAL_QUORUM+k"),
        ("get k --keyspace a/b", "is not a name"),
        ("get k --deadline 0s", "above zero"),
        ("get k --deadline 5", "such as 500ms"),
        ("put k v --context nonsense!", "base64url"),
        ("put k v --file f", "cannot be used with"),
        ("load f --concurrency 0", "1..=1024"),
        ("load f --concurrency 1025", "1..=1024"),
        ("status -o raw", "invalid value 'raw'"),
        ("status --storage --check", "cannot be used with"),
        ("tombstones -o raw", "invalid value 'raw'"),
        ("keyspace create k --rf eu", "write for example eu=3"),
        ("keyspace create k --conflict last", "write `siblings`, `lww` or `serial`"),
        ("node --config f --log =x=", "error, warn, info"),
        ("cert ca --cluster demo --days 0", "1.."),
        ("storage dump f --limit 0", "1.."),
        ("fault loss 0% eu", "not a percentage"),
        ("get", "required"),
        ("edit k", "required"),
        ("add k 1 --once 7", "UUID"),
    ];
    for (line, text) in rows {
        let error = parse(line).expect_err(line);
        assert!(error.to_string().contains(text), "{line}: {error}");
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}

#[test]
fn help_and_version_are_no_mistakes() {
    for (line, kind) in
        [("--help", ErrorKind::DisplayHelp), ("--version", ErrorKind::DisplayVersion)]
    {
        assert_eq!(parse(line).unwrap_err().kind(), kind);
    }
}
