//! Credentials from memory and from environment variables.

use std::collections::BTreeMap;
use std::fs::read_to_string;

use super::fake::{CLUSTER, FakeCluster};
use super::pki::Authority;
use super::within;
use crate::{Client, Error};

async fn connect(variables: &BTreeMap<&str, String>) -> Result<Client, Error> {
    let builder = Client::from_variables(|name| variables.get(name).cloned())?;
    assert!(format!("{builder:?}").contains("CredentialPem { .. }"));
    within(Box::pin(builder.connect())).await
}

#[tokio::test]
async fn variables_replace_a_profile() {
    let cluster = FakeCluster::three();
    let uri = format!("atoll://{CLUSTER}/client/app");
    let paths = cluster.authority.issue(&uri);
    let seeds = cluster.endpoints.values().map(|node| node.local_addr().unwrap().to_string());
    let mut variables = BTreeMap::from([
        ("ATOLL_SEEDS", seeds.collect::<Vec<_>>().join(", ")),
        ("ATOLL_CA_PEM", read_to_string(&paths.ca).unwrap()),
        ("ATOLL_CERTIFICATE_PEM", read_to_string(&paths.certificate).unwrap()),
    ]);
    for (key, expected) in [("", "lacks ATOLL_KEY_PEM;"), ("hunter2", "(in memory)")] {
        variables.insert("ATOLL_KEY_PEM", key.to_owned());
        let message = connect(&variables).await.unwrap_err().to_string();
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
    variables.insert("ATOLL_KEY_PEM", read_to_string(&paths.key).unwrap());
    assert_eq!(connect(&variables).await.unwrap().node_count(), 3);

    let other = read_to_string(Authority::new().issue(&uri).ca).unwrap();
    let of_nodes = variables.insert("ATOLL_CA_PEM", other).unwrap();
    variables.insert("ATOLL_NODE_CA_PEM", of_nodes);
    assert_eq!(connect(&variables).await.unwrap().node_count(), 3);
}
