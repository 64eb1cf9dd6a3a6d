//! Revoked certificates stay revoked, and both sides reject them.

use std::fs;

use crate::tests::pki::{Authority, Leaf, now};
use crate::tests::{CLIENT, NODE, bind, client_config, dial, node_config, pair, within};
use crate::{
    Alpn, CloseCode, ConnectError, Credentials, CredentialsError, EndpointConfig, Look,
    RevocationError, Revoked,
};

#[test]
fn lists_are_joined_and_nothing_is_lost() {
    let (authority, other) = (Authority::new(), Authority::named("another CA"));
    let files = ["a", "b", "c"].map(|label| authority.issue(label, &Leaf::new(CLIENT)).certificate);
    let [a, b, c] = files.each_ref().map(|path| path.as_path());
    let numbers = |revoked: &Revoked| {
        revoked.lists().iter().map(|list| (list.number(), list.serials().len())).collect::<Vec<_>>()
    };
    let first = authority.revoke(1, &[a]);
    let cases: [(Revoked, &[(u128, usize)]); 6] = [
        (first.clone(), &[(1, 1)]),
        (authority.revoke(2, &[a, b]), &[(2, 2)]),
        (authority.revoke(2, &[b]), &[(2, 1), (1, 1)]),
        (authority.revoke(0, &[]), &[(1, 1)]),
        (authority.revoke(300, &[a, b, c]), &[(300, 3)]),
        (Revoked::default(), &[(1, 1)]),
    ];
    for (second, expected) in cases {
        let joined = first.join(&second).unwrap();
        assert_eq!(numbers(&joined), expected, "{first:?} and {second:?}");
        assert_eq!(joined, second.join(&first).unwrap(), "in whatever order they come");
        assert_eq!(joined, joined.join(&second).unwrap(), "however often");
        assert_eq!(joined, Revoked::from_pem(joined.to_pem().as_bytes()).unwrap());
    }
    let both = first.join(&other.revoke(1, &[])).unwrap();
    assert_eq!(both.lists().len(), 2, "each CA has its own");
    assert!(matches!(Revoked::from_pem(b"nothing"), Err(RevocationError::Unreadable { .. })));
    let cut = first.to_pem().replace("MI", "MA");
    assert!(matches!(Revoked::from_pem(cut.as_bytes()), Err(RevocationError::Unreadable { .. })));
}

#[test]
fn only_lists_of_the_issuer_count() {
    let (authority, namesake) = (Authority::new(), Authority::new());
    let paths = authority.issue("app", &Leaf::new(CLIENT));
    let file = paths.revoked();
    let load = || Credentials::load(&paths, now());
    assert!(load().unwrap().revoked().is_empty(), "there is no file");

    fs::write(&file, authority.revoke(1, &[&paths.certificate]).to_pem()).unwrap();
    let credentials = load().unwrap();
    assert!(credentials.is_revoked_by(credentials.revoked()));

    fs::write(&file, Authority::named("unknown").revoke(1, &[&paths.certificate]).to_pem())
        .unwrap();
    assert!(!credentials.is_revoked_by(load().unwrap().revoked()), "it is not the issuer");

    fs::write(&file, namesake.revoke(1, &[&paths.certificate]).to_pem()).unwrap();
    let error = load().unwrap_err();
    assert!(matches!(error, CredentialsError::Content { .. }), "{error}");
    assert!(error.to_string().contains("is not signed by it"), "{error}");
}

#[tokio::test]
async fn revoked_certificates_are_refused_by_both_sides() {
    let authority = Authority::new();
    let paths = authority.issue("app", &Leaf::new(CLIENT));
    let credentials = Credentials::load(&paths, now()).unwrap();
    let stolen = bind(EndpointConfig { credentials, ..client_config(&authority) });
    let (other, node) = (bind(client_config(&authority)), bind(node_config(&authority)));
    let ((ours, _theirs), _other) = (pair(&stolen, &node).await, pair(&other, &node).await);

    node.revoke(&authority.revoke(1, &[&paths.certificate])).unwrap();
    let ended = node.close_invalid(now(), Look::All);
    assert_eq!(ended.len(), 1, "{ended:?}");
    assert_eq!(within(ours.closed()).await.code, Some(CloseCode::Credentials));
    let (refused, _) = dial(&stolen, &node, Alpn::Client).await;
    let refused = refused.unwrap_err();
    assert!(matches!(refused, ConnectError::Auth { .. }), "{refused}");
    assert!(refused.to_string().contains("the certificate is revoked"), "{refused}");
    pair(&other, &node).await;

    // A client that has the CRL rejects a revoked node.
    let node_paths = authority.issue("n1", &Leaf::new(NODE));
    let credentials = Credentials::load(&node_paths, now()).unwrap();
    let impostor = bind(EndpointConfig { credentials, ..node_config(&authority) });
    other.revoke(&authority.revoke(2, &[&node_paths.certificate])).unwrap();
    let (refused, _) = dial(&other, &impostor, Alpn::Client).await;
    assert!(refused.unwrap_err().to_string().contains("is revoked"));
}

#[tokio::test]
async fn lists_of_an_intermediate_ca_count_if_it_has_signed_them() {
    let root = Authority::new();
    let intermediate = Authority::below(Some(&root), "issuing CA");
    let paths = intermediate.issue("app", &Leaf::new(CLIENT));
    let credentials = Credentials::load(&paths, now()).unwrap();
    let stolen = bind(EndpointConfig { credentials, ..client_config(&root) });
    let node = bind(node_config(&root));

    node.revoke(&Authority::named("issuing CA").revoke(9, &[&paths.certificate])).unwrap();
    let _open = pair(&stolen, &node).await;

    node.revoke(&intermediate.revoke(1, &[&paths.certificate])).unwrap();
    assert_eq!(node.close_invalid(now(), Look::All).len(), 1);
    let refused = dial(&stolen, &node, Alpn::Client).await.0.unwrap_err();
    assert!(refused.to_string().contains("the certificate is revoked"), "{refused}");
    pair(&bind(client_config(&intermediate)), &node).await;
}
