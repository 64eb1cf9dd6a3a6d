//! The command line: parse, dispatch, print, exit.
//!
//! ```text
//! argv ─▶ args.rs ─▶ one file per command ─▶ SDK │ node │ cert │ config │ dev │ demo
//!                         │        │
//!                  output.rs      exit.rs
//!            data: stdout         error: text on stderr, exit code
//!            talk: stderr
//! ```
//!
//! 1. [`run`] parses; a mistake, `--help` and `--version` end here.
//! 2. The command runs on a tokio runtime: one thread is enough for a request, a node gets two workers.
//! 3. What it returns becomes an exit code (`exit.rs`).
//!
//! Invariants
//! - Data goes to stdout, everything else to stderr.
//! - A closed pipe ends a command quietly.

mod app;
mod args;
mod audit;
mod backup;
mod cert;
mod client;
mod cluster_record;
mod common;
mod config;
mod confirm;
mod console;
mod context;
mod data;
mod demo;
mod dev;
mod exit;
mod explain;
mod suggestions;
mod fault;
mod files;
mod flags;
mod index;
mod init;
mod install;
mod layout;
mod keyspace;
mod lease;
mod load;
mod log;
mod manual;
mod reference;
mod members;
mod meter;
mod node;
mod output;
mod password;
mod redis;
mod hints;
mod rebuilt;
mod repair;
mod revocations;
mod tombstones;
mod ring;
mod scale;
mod sim;
mod source;
mod status;
mod storage;
mod summary;
mod top;
mod topology;
mod upgrade;

use std::ffi::OsString;
use std::process::ExitCode;

use atoll_admin::retry;
use atoll_node::runtime::env::RealEnv;
use atoll_node::runtime::logging;
use clap::CommandFactory;
use clap::error::{ContextKind, ErrorKind};
use tokio::runtime::{Builder, Runtime};

use args::{Cli, Command};
use exit::{Error, exit_code, message};
use output::Console;

/// Worker threads of long commands that ask nodes: what they do is little beside what nodes do.
const WORKERS: usize = 2;

/// The tree of commands and flags.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs the command that `arguments` name, the program's name first, and returns the process's exit code.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut console = Console::of_process();
    let ended = match Cli::from_arguments(&suggestions::arranged(arguments.into_iter().collect())) {
        Ok(cli) => {
            if let Command::Node(_) = cli.command {
                console = Console::of_node();
            }
            execute(cli.command, &mut console)
        }
        Err(error) => return refuse(&error, &mut console),
    };
    let code = match ended.and_then(|()| console.flush()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // What was printed before the error is data all the same.
            let _ = console.flush();
            if !error.is_broken_pipe() && !matches!(error, Error::Reported { .. }) {
                console.talk(message(&error));
            }
            ExitCode::from(exit_code(&error))
        }
    };
    logging::flush();
    code
}

/// Help and version go to stdout, mistakes to stderr.
fn refuse(error: &clap::Error, console: &mut Console) -> ExitCode {
    let text = error.render().to_string();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            // A closed pipe is no error.
            let _ = console.bytes(text.as_bytes()).and_then(|()| console.flush());
            ExitCode::SUCCESS
        }
        _ => {
            console.talk(text.trim_end());
            let word = error.get(ContextKind::InvalidSubcommand);
            if let Some(instead) = word.and_then(|word| suggestions::instead_of(&word.to_string()))
            {
                console.talk(format!("\n{instead}"));
            }
            ExitCode::from(2)
        }
    }
}

fn execute(command: Command, console: &mut Console) -> Result<(), Error> {
    if !matches!(command, Command::Node(_)) {
        log::start_if_asked()?;
    }
    let runtime = runtime_for(&command).map_err(Error::io("start the runtime"))?;
    let ended = runtime.block_on(async {
        match command {
            Command::Set(args) => data::set(args, console).await,
            Command::Put(args) => data::put(args, console).await,
            Command::Get(args) => data::get(args, console).await,
            Command::Delete(args) => data::delete(args, console).await,
            Command::Touch(args) => data::touch(args, console).await,
            Command::Add(args) => data::add(args, console).await,
            Command::Edit(args) => data::edit(args, console).await,
            Command::Patch(args) => data::patch(args, console).await,
            Command::Batch(args) => data::batch(args, console).await,
            Command::Lease(args) => lease::lease(args, console).await,
            Command::Scan(args) => data::scan(args, console).await,
            Command::Query(args) => data::query(args, console).await,
            Command::Watch(args) => data::watch(args, console).await,
            Command::Changes(args) => data::changes(args, console).await,
            Command::Export(args) => data::export(args, console).await,
            Command::Load(args) => load::load(args, &RealEnv::create(), console).await,
            Command::Backup(args) => backup::backup(args, console).await,
            Command::Status(args) => status::status(args, console).await,
            Command::Console(args) => console::console(args, console).await,
            Command::Audit(args) => audit::audit(args, console).await,
            Command::Client(args) => client::client(args, console).await,
            Command::Top(args) => top::top(args, console).await,
            Command::Ring(args) => ring::ring(args, console).await,
            Command::Topology(args) => topology::topology(args, console).await,
            Command::Upgrade(args) => upgrade::upgrade(args, console).await,
            Command::Explain(args) => explain::explain(args, console).await,
            Command::Keyspace(args) => keyspace::keyspace(args, console).await,
            Command::Index(args) => index::index(args, console).await,
            Command::Password(args) => password::password(args, console).await,
            Command::Redis(args) => Box::pin(redis::redis(args, console)).await,
            Command::Hints(args) => hints::hints(args, console).await,
            Command::Repair(args) => repair::repair(args, console).await,
            Command::Tombstones(args) => tombstones::tombstones(args, console).await,
            Command::Init(args) => Box::pin(init::init(&args, &RealEnv::create(), console)).await,
            Command::Install(args) => install::install(&args, &RealEnv::create(), console),
            Command::App(args) => Box::pin(app::app(args, RealEnv::create().wall(), console)).await,
            Command::Node(args) => node::node(args).await,
            Command::Config(args) => config::config(args, &RealEnv::create(), console),
            Command::Storage(args) => storage::storage(args, console),
            Command::Cert(args) => cert::cert(args, &RealEnv::create(), console).await,
            Command::Dev(args) => dev::dev(args, console).await,
            Command::Demo(args) => demo::demo(args, console).await,
            Command::Scale(args) => scale::scale(args, console).await,
            Command::Sim(args) => sim::sim(args, console),
            Command::Fault(args) => fault::fault(args, console).await,
            Command::Completions(args) => manual::completions(&args, console),
            Command::Man(args) => manual::man(&args, console),
        }
    });
    // A lookup of a name may still hold a thread, for as long as the resolver likes.
    runtime.shutdown_background();
    ended
}

/// One thread for what asks a question, several for what goes on.
fn runtime_for(command: &Command) -> std::io::Result<Runtime> {
    let workers = match command {
        Command::Node(args) => args.workers(),
        // Decompression and formatting run on the main thread, and must not hold up the connections.
        Command::Backup(args) if args.compresses() => 1,
        Command::Export(_) | Command::Watch(_) | Command::Changes(_) => 1,
        Command::Load(_) | Command::Dev(_) | Command::Demo(_) => WORKERS,
        _ => return Builder::new_current_thread().enable_all().build(),
    };
    Builder::new_multi_thread().worker_threads(workers).enable_all().build()
}
