//! `atoll console`: registers a login link with one node, and opens it.

use std::net::SocketAddr;
use std::process::{Command, Stdio};

use atoll_client::admin::{ListenerStatus, Password};
use atoll_client::{Client, Name, Role};
use atoll_gateway::console::LINK_PREFIX;
use clap::Args;
use url::Url;

use crate::cli::common::ConnectArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::output::Console;

const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// Open the web console with a login link that works once; needs the profile's admin certificate
#[derive(Debug, Args)]
pub(super) struct ConsoleArgs {
    /// Only print the link, without opening a browser
    #[arg(long)]
    print_url: bool,
    /// Node that serves the console [default: one with an HTTP gateway, preferably in the local datacenter]
    #[arg(long, value_name = "NODE")]
    node: Option<Name>,
    /// URL at which the browser reaches a gateway, such as a proxy or a tunnel [default: the node's address]
    #[arg(long, value_name = "URL", value_parser = parse_origin)]
    url: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll console`.
pub(super) async fn console(args: ConsoleArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect(&args.connect, Role::Admin).await?;
    let (node, origin) = find_gateway(&client, args.node.as_ref()).await?;
    let token = format!("{LINK_PREFIX}{}", Password::generate().as_str());
    let lifetime = client
        .console_link(&node, Password::hash_of(token.as_bytes()))
        .await
        .map_err(Error::read)?;
    client.close().await;
    // Browsers do not send the fragment, so the token is in no proxy's log.
    let link = format!("{}/console/#login={token}", args.url.unwrap_or(origin));
    console.data(&link)?;
    console.flush()?;
    if !args.print_url {
        console.talk(format!("this link to {node} works once, within {} s", lifetime.as_secs()));
        if link.starts_with("https:") {
            console.talk(
                "the browser must trust the gateway's CA; browsers refuse an Ed25519 CA, for which see `atoll cert gateway-ca --help`",
            );
        }
        let opened = Command::new(OPENER)
            .arg(&link)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        if let Err(error) = opened {
            console.talk(format!("cannot run {OPENER}: {error}; open the link in a browser"));
        }
    }
    Ok(())
}

/// A running node with an HTTP gateway, and the gateway's URL.
async fn find_gateway(client: &Client, wanted: Option<&Name>) -> Result<(Name, String), Error> {
    let (mut reports, topology) =
        tokio::try_join!(client.listeners(), client.topology()).map_err(Error::read)?;
    reports.retain(|report| wanted.is_none_or(|node| *node == report.node));
    reports.sort_by_key(|report| report.dc != *client.dc());
    let found = reports.iter().find_map(|report| {
        let address = topology.node_by_name(&report.node)?.1.address.as_deref()?;
        let url = report.told.iter().flatten().find_map(|listener| url_of(listener, address))?;
        Some((report.node.clone(), url))
    });
    let enable = "set gateway.http in the node's configuration, and restart it";
    found.ok_or_else(|| match (wanted, reports.first().map(|report| &report.told)) {
        (None, _) => {
            Error::usage("no running node has an HTTP gateway, which serves the console", enable)
        }
        (Some(node), Some(Ok(_))) => {
            Error::usage(format!("{node} has no HTTP gateway, which serves the console"), enable)
        }
        (Some(node), _) => {
            Error::usage(format!("no node `{node}` is running"), "`atoll status` lists the nodes")
        }
    })
}

/// The URL of an HTTP listener. One on all interfaces is reached at the host of the node's address.
fn url_of(listener: &ListenerStatus, node_address: &str) -> Option<String> {
    let (url, bound) = (listener.http_url()?, listener.address.parse::<SocketAddr>().ok()?);
    if !bound.ip().is_unspecified() {
        return Some(url);
    }
    Some(format!("{}://{}:{}", listener.name, node_address.rsplit_once(':')?.0, bound.port()))
}

fn parse_origin(text: &str) -> Result<String, String> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.path() == "/");
    url.map(|url| url.origin().ascii_serialization())
        .ok_or_else(|| "write a URL without a path, such as https://localhost:7480".to_owned())
}
