//! Roots that are trusted for nodes only.

use std::fs;

use super::pki::{Authority, Leaf, now};
use super::{
    CLIENT, CLUSTER, NODE, any_port, bind, client_config, dial, node_config, pair, spawner,
};
use crate::{Alpn, Credentials, CredentialsError, EndpointConfig, NODE_CA_FILE};

/// The identity of an autoscaled node, as issued by its region's signer.
const ELASTIC: &str = "atoll://reef/node/eu/a/eu-i-0abc";

/// Credentials for `uri` that are issued by `authority` and also trust `signer` for nodes.
fn credentials(authority: &Authority, uri: &str, signer: &Authority) -> Credentials {
    let paths = authority.issue("leaf", &Leaf::new(uri));
    fs::write(paths.node_ca(), &signer.pem).unwrap();
    Credentials::load(&paths, now()).unwrap()
}

#[tokio::test]
async fn a_signer_certifies_nodes_and_no_clients() {
    let (authority, signer) = (Authority::new(), Authority::named("signer"));
    let fixed =
        bind(EndpointConfig::node(any_port(), credentials(&authority, NODE, &signer), spawner()));
    // Credentials issued by the signer, which also trust both CAs.
    let issued = |uri| {
        let paths = signer.issue("leaf", &Leaf::new(uri));
        fs::write(&paths.ca, &authority.pem).unwrap();
        fs::write(paths.node_ca(), &signer.pem).unwrap();
        Credentials::load(&paths, now()).unwrap()
    };
    let own = issued(ELASTIC);
    assert!(own.issuer_not_after().is_some(), "{CLUSTER} knows who has certified it");
    let elastic = bind(EndpointConfig::node(any_port(), own, spawner()));
    let ((ours, theirs), _back) = (pair(&elastic, &fixed).await, pair(&fixed, &elastic).await);
    assert_eq!(
        (ours.identity().to_string(), theirs.identity().to_string()),
        (NODE.to_owned(), ELASTIC.to_owned())
    );

    let forged = bind(EndpointConfig::client(issued(CLIENT), spawner()));
    assert!(
        dial(&forged, &fixed, Alpn::Client).await.0.is_err(),
        "the signer certifies no clients"
    );
    let client = EndpointConfig::client(credentials(&authority, CLIENT, &signer), spawner());
    let _connected = pair(&bind(client), &elastic).await;
    fs::remove_file(authority.dir.path().join(NODE_CA_FILE)).unwrap();
    assert!(dial(&bind(client_config(&authority)), &elastic, Alpn::Client).await.0.is_err());
    assert!(dial(&elastic, &bind(node_config(&authority)), Alpn::Client).await.0.is_err());
}

#[test]
fn a_file_that_holds_no_roots_is_refused() {
    let authority = Authority::new();
    let paths = authority.issue("leaf", &Leaf::new(NODE));
    fs::write(paths.node_ca(), "nothing").unwrap();
    let error = Credentials::load(&paths, now()).unwrap_err();
    assert!(matches!(error, CredentialsError::Content { .. }), "{error}");
    assert!(error.to_string().starts_with("the node CA file"), "{error}");
}
