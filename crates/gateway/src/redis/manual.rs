//! Generates the command table of `docs/redis.md`.

use atoll_protocol::redis::{COMMANDS, Requirement};

use super::table::BUILTINS;

/// The supported Redis commands as a Markdown table.
pub fn command_table() -> String {
    let keyed = COMMANDS.iter().map(|command| (command.group, command.name, command.requirement));
    let builtins = BUILTINS.iter().map(|builtin| {
        let is_serial = builtin.group == "script" || builtin.name == "watch";
        (
            builtin.group,
            builtin.name,
            if is_serial { Requirement::Serial } else { Requirement::Any },
        )
    });
    let (mut commands, mut table) = (
        Vec::from_iter(keyed.chain(builtins)),
        String::from(
            "| group | serial and available | available only with `--if-absent local` | serial only |\n|---|---|---|---|\n",
        ),
    );
    while let Some(&(group, ..)) = commands.first() {
        let row = Vec::from_iter(commands.extract_if(.., |(of, ..)| *of == group));
        let cell = |wanted: &[Requirement]| {
            let names = row.iter().filter(|(.., requirement)| wanted.contains(requirement));
            String::from_iter(names.map(|(_, name, _)| format!("`{}` ", name.to_uppercase())))
        };
        let cells = [
            &[Requirement::Any, Requirement::Fields][..],
            &[Requirement::Existence],
            &[Requirement::Serial],
        ]
        .map(cell);
        table += &format!("| {group} | {}|\n", cells.join("| "));
    }
    table
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_the_current_table() {
        let manual =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/redis.md"))
                .unwrap();
        assert!(manual.contains(&super::command_table()), "update it from `atoll redis commands`");
    }
}
