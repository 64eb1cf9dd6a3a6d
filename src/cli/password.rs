//! `atoll password create|list|revoke`.
//!
//! A new password is generated here and printed once, or read from stdin and never printed. The cluster gets only its hash.

use std::io::{self, IsTerminal, Read};

use atoll_client::admin::{Action, Change, Password, PasswordEdit, PasswordId, PasswordReport};
use atoll_client::{Client, Role};
use atoll_protocol::ids::Name;
use clap::{Args, Subcommand};
use serde_json::json;

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::{Align, Columns, Console, ReportFormat, wall_moment};

/// The digits after the prefix of a generated password: 256 bits, at 4 bits each.
const DIGITS: usize = 256 / 4;

/// The most that is read from stdin. It exceeds a password with its line ending, so truncated input is never valid.
const INPUT_BYTES_MAX: u64 = 128;

/// Create, list and revoke passwords for HTTP, Redis and memcached clients
#[derive(Debug, Args)]
pub(super) struct PasswordArgs {
    #[command(subcommand)]
    command: PasswordCommand,
}

#[derive(Debug, Subcommand)]
enum PasswordCommand {
    /// Create a random password and print it once. A name can have two, for rotation
    Create {
        /// Client name; it has the same grants as a client certificate of that name
        name: Name,
        /// Read the password from stdin instead of generating and printing one: `atoll_` and 64 random hexadecimal digits. Safe to repeat
        #[arg(long)]
        stdin: bool,
        #[command(flatten)]
        reach: ReachArgs,
    },
    /// List passwords by name and ID, without their secrets
    List {
        /// List only this client's passwords
        name: Option<Name>,
        #[command(flatten)]
        reach: ReachArgs,
    },
    /// Revoke all passwords of a client, or one of them
    Revoke {
        /// Client name
        name: Name,
        /// Revoke only this password, as shown by `atoll password list`
        #[arg(long, value_name = "ID")]
        id: Option<PasswordId>,
        #[command(flatten)]
        reach: ReachArgs,
    },
}

/// `atoll password …`.
pub(super) async fn password(args: PasswordArgs, console: &mut Console) -> Result<(), Error> {
    use PasswordCommand::{Create, List, Revoke};
    let (Create { reach, .. } | List { reach, .. } | Revoke { reach, .. }) = &args.command;
    let supplied = match &args.command {
        Create { stdin: true, .. } => Some(read_password(console)?),
        _ => None,
    };
    let (client, format) = (connect(&reach.connect, Role::Admin).await?, reach.output.output);
    let result = match args.command {
        Create { name, .. } => match supplied {
            Some(password) => register(&client, name, &password, format, console).await,
            None => create(&client, name, format, console).await,
        },
        List { name, .. } => list(&client, name, format, console).await,
        Revoke { name, id, .. } => revoke(&client, name, id, format, console).await,
    };
    client.close().await;
    result
}

async fn create(
    client: &Client,
    name: Name,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let password = Password::generate();
    let id = password.hash().id();
    if let Err(error) = client.create_password(name.clone(), &password).await {
        if error.may_have_applied() {
            console.talk(format!("an unusable password may remain; remove it with: atoll password revoke {name} --id {id}"));
        }
        return Err(Error::change(error));
    }
    if format == ReportFormat::Json {
        return console
            .json(&json!({"name": name, "id": id.to_string(), "password": password.as_str()}));
    }
    console
        .talk(format!("created password {id} of `{name}`; store it now, it cannot be shown again"));
    console.data(password.as_str())
}

/// Reads a password of the generated form. Any other is refused, because the hash is too fast to protect a short one.
fn read_password(console: &mut Console) -> Result<Password, Error> {
    if io::stdin().is_terminal() {
        console.talk("reading the password from the terminal; Ctrl-D ends it");
    }
    let mut input = Vec::new();
    let mut source = io::stdin().lock().take(INPUT_BYTES_MAX);
    source.read_to_end(&mut input).map_err(Error::io("read stdin"))?;
    let text = String::from_utf8_lossy(&input).into_owned();
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text.as_str());
    let digits = line.strip_prefix("atoll_").unwrap_or_default();
    if digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(Password::from(line.to_owned()));
    }
    Err(Error::usage(
        format!("the password on stdin must be `atoll_` followed by {DIGITS} hexadecimal digits"),
        "a short password could be guessed; generate one with: echo atoll_$(openssl rand -hex 32)",
    ))
}

/// Adds a password that the caller already has, unless `name` has it too.
async fn register(
    client: &Client,
    name: Name,
    password: &Password,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    client.create_password(name.clone(), password).await.map_err(Error::change)?;
    let id = password.hash().id();
    if format == ReportFormat::Json {
        return console.json(&json!({"name": name, "id": id.to_string()}));
    }
    console.talk(format!("registered password {id} of `{name}`"));
    Ok(())
}

async fn list(
    client: &Client,
    name: Option<Name>,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let mut passwords = client.passwords().await.map_err(Error::read)?;
    passwords.retain(|password| name.as_ref().is_none_or(|name| *name == password.name));
    let rows = passwords.iter().map(|PasswordReport { name, created, id }| {
        [name.to_string(), id.to_string(), wall_moment(*created)]
    });
    if format == ReportFormat::Json {
        return console.json(
            &rows
                .map(|[name, id, created]| json!({"name": name, "id": id, "created": created}))
                .collect::<Vec<_>>(),
        );
    }
    const COLUMNS: [(&str, Align); 3] =
        [("NAME", Align::Left), ("ID", Align::Left), ("CREATED", Align::Left)];
    let mut table = Columns::new(&COLUMNS);
    rows.for_each(|row| table.row(row));
    console.data(table.render(0))
}

async fn revoke(
    client: &Client,
    name: Name,
    id: Option<PasswordId>,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let change = Change::Password(PasswordEdit::Revoke { name, id });
    let actions = client.change(change).await.map_err(Error::change)?.0.actions;
    if let Some(action) = actions.iter().find(|action| action.code == Action::NO_SUCH_PASSWORD) {
        return Err(Error::usage(&action.detail, "`atoll password list` shows the names and IDs"));
    }
    match format {
        ReportFormat::Json => console.json(&json!({"actions": actions})),
        ReportFormat::Table => actions.iter().try_for_each(|action| console.data(&action.detail)),
    }
}
