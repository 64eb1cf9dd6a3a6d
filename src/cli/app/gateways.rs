//! The URLs at which an application reaches the gateways.

use std::net::SocketAddr;

use atoll_client::Client;
use atoll_client::admin::{ListenerStatus, ListenersReport, Password, Topology};
use atoll_protocol::ids::Name;
use atoll_protocol::wire::methods::GetCertificates;
use atoll_protocol::wire::{ADMIN_LISTENER, HTTP_LISTENER, MEMCACHED_LISTENER, REDIS_LISTENER};

use super::Variables;
use crate::cli::cert::covers;
use crate::cli::exit::Error;
use crate::cli::output::Console;

/// The variables with the URL of the preferred gateway.
pub(super) const FIRST_URLS: [&str; 3] = ["ATOLL_HTTP", "ATOLL_REDIS", "ATOLL_MEMCACHED"];

/// The gateways of the running nodes, starting in the local datacenter.
pub(super) struct Gateways(Vec<Gateway>);

struct Gateway {
    node: Name,
    dc: Name,
    /// Its name is the URL scheme.
    listener: ListenerStatus,
}

impl Gateways {
    pub(super) async fn fetch(client: &Client, console: &mut Console) -> Result<Self, Error> {
        let topology: Topology = client.topology().await.map_err(Error::read)?;
        let mut reports: Vec<ListenersReport> = client.listeners().await.map_err(Error::read)?;
        reports.sort_by_key(|report| report.dc != *client.dc());
        let mut gateways: Vec<Gateway> = Vec::new();
        for ListenersReport { node, dc, told } in reports {
            match told {
                Ok(listeners) => gateways.extend(
                    listeners
                        .into_iter()
                        .filter_map(|listener| reachable(listener, &node, &topology))
                        .map(|listener| Gateway { node: node.clone(), dc: dc.clone(), listener }),
                ),
                Err(reason) => console.talk(format!("warning: the URLs omit {node}: {reason}")),
            }
        }
        Ok(Self(gateways))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn serve_databases(&self) -> bool {
        self.of(REDIS_LISTENER).chain(self.of(MEMCACHED_LISTENER)).next().is_some()
    }

    /// Starts with the datacenter of the gateway at `url`, if that still exists.
    pub(super) fn prefer_datacenter_of(&mut self, url: &str) {
        let is_at_url =
            |gateway: &&Gateway| url.split(['/', '@']).any(|part| part == gateway.listener.address);
        if let Some(dc) = self.0.iter().find(is_at_url).map(|gateway| gateway.dc.clone()) {
            self.0.sort_by_key(|gateway| gateway.dc != dc);
        }
    }

    /// Warns of URLs whose host is not in the gateway's certificate.
    pub(super) async fn check_certificates(&self, client: &Client, console: &mut Console) {
        for reply in client.call(&GetCertificates::default()).await.unwrap_or_default() {
            let Some(certificate) = reply.result.ok().and_then(|loaded| loaded.gateway) else {
                continue;
            };
            let own = self.0.iter().filter(|gateway| gateway.node == reply.node);
            let mut hosts = own.filter_map(|gateway| gateway.listener.address.rsplit_once(':'));
            if let Some((host, _)) = hosts.find(|(host, _)| !covers(&certificate.hosts, host)) {
                console.talk(format!(
                    "warning: the gateway certificate of {} is not valid for {host}, so clients reject its URLs; if the node has moved, run `atoll cert renew` and install its folder",
                    reply.node
                ));
            }
        }
    }

    /// The password, and for each protocol the first URL and the list of all in its datacenter.
    pub(super) fn variables(
        &self,
        user: &Name,
        password: Option<&Password>,
        database: Option<u16>,
    ) -> Variables {
        let password: Option<&str> = password.map(Password::as_str);
        let mut variables =
            Variables::from_iter(password.map(|text| ("ATOLL_PASSWORD", text.to_owned())));
        let mut add = |first, all, protocol, login: &str, path: &str| {
            let urls: Vec<String> = self
                .of(protocol)
                .map(|gateway| format!("{}://{login}{}{path}", gateway.name, gateway.address))
                .collect();
            if let Some(url) = urls.first() {
                variables.extend([(first, url.clone()), (all, urls.join(","))]);
            }
        };
        add("ATOLL_HTTP", "ATOLL_HTTP_ALL", HTTP_LISTENER, "", "");
        if let Some(number) = database {
            let login =
                password.map_or_else(|| format!("{user}@"), |text| format!("{user}:{text}@"));
            add("ATOLL_REDIS", "ATOLL_REDIS_ALL", REDIS_LISTENER, &login, &format!("/{number}"));
            add("ATOLL_MEMCACHED", "ATOLL_MEMCACHED_ALL", MEMCACHED_LISTENER, "", "");
        }
        variables
    }

    /// The gateways of `protocol`, with or without TLS, in the first datacenter that has one.
    ///
    /// A client that failed over to another datacenter could miss its own writes at a `LOCAL` level.
    fn of(&self, protocol: &'static str) -> impl Iterator<Item = &ListenerStatus> {
        let all = self.0.iter().filter(move |gateway| gateway.listener.name.starts_with(protocol));
        let dc = all.clone().next().map(|gateway| &gateway.dc);
        all.filter(move |gateway| Some(&gateway.dc) == dc).map(|gateway| &gateway.listener)
    }
}

/// A gateway that listens on all interfaces is reached at the host of its node's address.
fn reachable(
    mut listener: ListenerStatus,
    node: &Name,
    topology: &Topology,
) -> Option<ListenerStatus> {
    let bound: SocketAddr = listener.address.parse().ok()?;
    if bound.ip().is_unspecified() {
        let host = topology.node_by_name(node)?.1.address.as_deref()?.rsplit_once(':')?.0;
        listener.address = format!("{host}:{}", bound.port());
    }
    (listener.name != ADMIN_LISTENER).then_some(listener)
}
