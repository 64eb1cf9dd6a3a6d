//! `atoll completions` and `atoll man`: what shells and `man` know of the command line, made from its definition.

use std::io;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use clap_mangen::Man;

use super::args::Cli;
use super::exit::Error;
use super::output::Console;
use super::reference;

/// Print completions for a shell
#[derive(Debug, Args)]
pub(super) struct CompletionsArgs {
    /// Target shell; save the output in its completions directory, or `source` it
    #[arg(ignore_case = true)]
    shell: Shell,
}

/// Print the man page
#[derive(Debug, Args)]
pub(super) struct ManArgs {
    /// Command whose page to print, such as `keyspace` [default: atoll itself]
    command: Option<String>,
    /// Print the reference of all commands as Markdown
    #[arg(long, conflicts_with = "command")]
    markdown: bool,
}

/// `atoll completions`.
pub(super) fn completions(args: &CompletionsArgs, console: &mut Console) -> Result<(), Error> {
    let mut text = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "atoll", &mut text);
    console.bytes(&text)
}

/// `atoll man`.
pub(super) fn man(args: &ManArgs, console: &mut Console) -> Result<(), Error> {
    let mut cli = Cli::command();
    cli.build();
    if args.markdown {
        return console.bytes(reference::markdown(&cli).as_bytes());
    }
    let page = match &args.command {
        None => cli,
        Some(name) => cli.find_subcommand(name).cloned().ok_or_else(|| {
            Error::usage(format!("there is no command `{name}`"), "`atoll help` lists all commands")
        })?,
    };
    let mut text = Vec::new();
    Man::new(page).render(&mut text).map_err(|error: io::Error| Error::Output(error))?;
    console.bytes(&text)
}
