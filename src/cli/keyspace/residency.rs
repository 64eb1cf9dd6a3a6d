//! The option `--residency`, and what commands say about a rule.

use atoll_client::Client;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::{Datacenters, describe_datacenters};
use atoll_protocol::wire::methods::{GetResidency, ResidencyReport};
use clap::Args;

use crate::cli::exit::Error;
use crate::cli::output::Console;

#[derive(Clone, Debug, Default, Args)]
pub(in crate::cli) struct ResidencyArg {
    /// Store the keyspace only in these datacenters, such as eu; `none` lifts the rule; needs the profile's admin certificate [default: the rule of the name's last keyspace, or unchanged]
    #[arg(long, value_name = "DC,…", value_parser = parse)]
    pub(in crate::cli) residency: Option<Datacenters>,
}

fn parse(text: &str) -> Result<Datacenters, String> {
    if text == "none" {
        return Ok(Datacenters::new());
    }
    let name = |name: &str| {
        Name::new(name.trim())
            .map_err(|error| format!("{error}; write datacenters, such as eu or eu,uk, or `none`"))
    };
    text.split(',').map(name).collect()
}

impl ResidencyArg {
    /// Checks that the existing keyspace `name` has the requested rule.
    pub(in crate::cli) async fn check_existing(
        &self,
        client: &Client,
        name: &Name,
    ) -> Result<(), Error> {
        let Some(wanted) = &self.residency else { return Ok(()) };
        if rule_of(client, name).await?.map(|rule| rule.datacenters).unwrap_or_default() == *wanted
        {
            return Ok(());
        }
        let wanted =
            if wanted.is_empty() { "none".to_owned() } else { describe_datacenters(wanted) };
        Err(Error::usage(
            format!("keyspace `{name}` exists with another residency rule"),
            format!("change it first: atoll keyspace alter {name} --residency {wanted}"),
        ))
    }
}

/// The rule of the keyspace `name`.
pub(super) async fn rule_of(
    client: &Client,
    name: &Name,
) -> Result<Option<ResidencyReport>, Error> {
    let rules = client.call(&GetResidency::default()).await.map_err(Error::read)?;
    Ok(rules.into_iter().find(|rule| rule.keyspace == *name && !rule.is_dropped))
}

/// Tells the operator about the rule of the keyspace `name`, which was just created or given one.
pub(in crate::cli) async fn announce(client: &Client, name: &Name, console: &mut Console) {
    if let Ok(Some(rule)) = rule_of(client, name).await {
        console.talk(format!(
            "residency of `{name}`: {}",
            atoll_admin::status::describe_residency(&rule)
        ));
        let first = rule.datacenters.first().map_or("DC", Name::as_str);
        console.talk(format!(
            "backups include it only if they declare a permitted location: atoll backup create --location {first}. Add --location to every scheduled backup, which is otherwise partial from now on"
        ));
    }
}
