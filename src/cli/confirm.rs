//! The confirmation of a command that cannot be undone.

use std::io::{self, BufRead, IsTerminal};

use atoll_protocol::ids::Name;

use super::exit::Error;
use super::output::Console;

/// Checks that `name` was given with `--confirm`, or asks for it on a terminal.
pub(super) fn confirmed(
    (name, confirm): (&Name, Option<Name>),
    warning: &str,
    console: &mut Console,
) -> Result<(), Error> {
    let typed = match confirm {
        Some(confirm) => confirm.to_string(),
        None if io::stdin().is_terminal() => {
            console.talk(format!("{warning}. To go on, type its name:"));
            let mut line = String::new();
            io::stdin().lock().read_line(&mut line).map_err(Error::io("read the name"))?;
            line.trim().to_owned()
        }
        None => {
            return Err(Error::usage(warning, format!("add --confirm {name}")));
        }
    };
    if typed == name.as_str() {
        Ok(())
    } else {
        let what = format!("`{typed}` is not `{name}`");
        Err(Error::usage(what, "nothing was changed; check the name and the profile"))
    }
}
