//! The commands, arguments and flags of the programs, read from their help.

use crate::Result;
use crate::listing::{Facts, Listing};
use crate::programs::Programs;

/// Lines that are indented further continue the previous entry.
const ENTRY_INDENT_MAX: usize = 6;

pub(crate) async fn list(programs: &Programs) -> Result<Listing> {
    let home = tempfile::tempdir()?;
    let mut listing = Listing::default();
    let mut pending = vec!["atoll".to_owned(), "loadgen".to_owned()];
    while let Some(command) = pending.pop() {
        let facts = parse(&programs.stdout(home.path(), &format!("{command} --help")).await?);
        let subcommands = facts.iter().filter_map(|fact| fact.strip_suffix(": command"));
        pending.extend(
            subcommands.filter(|name| *name != "help").map(|name| format!("{command} {name}")),
        );
        listing.add(&command, facts);
    }
    Ok(listing)
}

fn parse(help: &str) -> Facts {
    let help = help.split_once("Usage: ").map_or("", |(_, rest)| rest);
    let mut lines = help.lines().filter(|line| !line.trim().is_empty()).peekable();
    let usage = lines.next().unwrap_or_default();
    let mut facts = Facts::from([requirements(usage)]);
    facts.extend((!usage.contains("<-")).then(|| "requires no choice of flags".to_owned()));
    let mut heading = "";
    let mut position = 0;
    while let Some(line) = lines.next() {
        if !line.starts_with(' ') {
            heading = line;
            continue;
        }
        let (syntax, first) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
        let mut text = vec![first];
        while let Some(more) =
            lines.next_if(|line| line.len() - line.trim_start().len() > ENTRY_INDENT_MAX)
        {
            text.push(more.trim());
        }
        let name = if heading == "Commands:" || heading.ends_with(" commands:") {
            facts.insert(format!("{syntax}: command"));
            syntax.to_owned()
        } else if heading == "Arguments:" {
            position += 1;
            let detail = if syntax.ends_with("...") { ": repeats" } else { "" };
            facts.insert(format!("argument {position}{detail}"));
            format!("argument {position}")
        } else if syntax.starts_with('-') {
            add_flag(syntax, &mut facts)
        } else {
            continue;
        };
        facts.extend(notes(&text).into_iter().map(|note| format!("{name} {note}")));
    }
    facts
}

/// What a usage line requires. Names of values are omitted, and so is a choice of flags, which may grow or become optional.
fn requirements(usage: &str) -> String {
    let mut outline = String::new();
    let mut depth = 0;
    for letter in usage.replace("<-", "[").chars() {
        if depth == 0 && !matches!(letter, '[' | '.') {
            outline.push(if letter == '<' { '_' } else { letter });
        }
        match letter {
            '<' | '[' => depth += 1,
            '>' | ']' => depth -= 1,
            _ => {}
        }
    }
    format!("requires: {}", outline.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Adds the facts of `-k, --keyspace <NAME>`, and returns the long name.
fn add_flag(syntax: &str, facts: &mut Facts) -> String {
    let (short, long) = syntax.split_once(", ").unwrap_or(("", syntax));
    let (name, value) = long.split_at(long.find([' ', '[']).unwrap_or(long.len()));
    let detail = match value.trim_start().chars().next() {
        Some('<') => "takes a value",
        Some(_) => "may take a value",
        None => "switch",
    };
    facts.insert(format!("{name}: {detail}"));
    facts.extend((!short.is_empty()).then(|| format!("{short}: {name}")));
    name.to_owned()
}

/// The values, aliases, default and variable in a description. A default of several words is prose, and is omitted.
fn notes(lines: &[&str]) -> Vec<String> {
    let values = lines.iter().skip_while(|line| **line != "Possible values:");
    let values = values.filter_map(|line| line.strip_prefix("- ")?.split(':').next());
    let mut notes: Vec<_> = values.map(|value| format!("accepts {value}")).collect();
    let text = lines.join(" ");
    for (label, items) in
        text.split('[').filter_map(|part| part.split_once(']')?.0.split_once(": "))
    {
        let each = items.split(", ");
        match label {
            "possible values" => notes.extend(each.map(|value| format!("accepts {value}"))),
            "alias" | "aliases" => notes.extend(each.map(|alias| format!("alias {alias}"))),
            "default" | "env" if !items.contains(' ') => notes.push(format!("{label}: {items}")),
            _ => {}
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::{Listing, parse};

    const HELP: &str = "Usage: atoll get [OPTIONS] <KEY>...

Arguments:
  <KEY>...  The keys

Options:
  -o, --output <FORMAT>  Output format [default: table] [possible
                         values: table, json]
      --fast             Read one replica
";

    #[test]
    fn only_breaking_changes_are_rejected() {
        let list = |help: &str| {
            let mut listing = Listing::default();
            listing.add("atoll get", parse(help));
            listing
        };
        for (from, to, is_break) in [
            ("KEY", "NAME", false),
            ("json", "json, csv", false),
            ("one replica", "faster\n      --new  More", false),
            ("--fast", "--quick", true),
            ("--fast", "--fast <N>", true),
            ("[OPTIONS]", "[OPTIONS] <--a <A>|--b>", true),
            ("-o,", "   ", true),
            (", json", "", true),
            ("...", "", true),
            ("default: table", "default: json", true),
            ("[OPTIONS]", "[OPTIONS] --dc <DC>", true),
        ] {
            let breaks = list(HELP).breaks(&list(&HELP.replace(from, to)));
            assert_eq!(!breaks.is_empty(), is_break, "{from} to {to}: {breaks:?}");
        }
    }
}
