//! Passwords, grants and TLS.

use super::{Gateway, KEYS, atoll};
use crate::harness::{Cluster, DevCluster, Seats, is_available, shell, tls, until};

#[tokio::test(flavor = "multi_thread")]
async fn every_endpoint_needs_a_password_and_obeys_its_grants() {
    let mut cluster = Cluster::single().await;
    let (reader, cli) = (Gateway::enable(&mut cluster, "").await, cluster.cli());
    let (anonymous, wrong) = (reader.with_password(None), reader.with_password(Some("wrong")));
    for (path, methods) in
        anonymous.get("/v1/openapi.json").await.json()["paths"].as_object().unwrap()
    {
        let path = path.replace("{keyspace}", "default").replace("{key}", "k");
        for method in methods.as_object().unwrap().keys() {
            anonymous
                .send(&format!("{} {path}\nHost: localhost", method.to_uppercase()), "")
                .await
                .refused(401, "unauthenticated");
        }
    }
    atoll(&cli, "set k v").await;
    atoll(&cli, "keyspace grant default app read").await;
    for write in [
        &format!("PUT {KEYS}/k"),
        &format!("DELETE {KEYS}/k"),
        "POST /v1/keyspaces/default/touch/k?ttl=1",
    ] {
        reader.send(write, "").await.refused(403, "denied");
    }
    let batch = reader
        .send(
            "POST /v1/keyspaces/default/batch",
            r#"{"operations": [{"op": "delete", "key": "k"}]}"#,
        )
        .await;
    assert_eq!(batch.json()["results"][0]["error"]["code"], "denied");
    let namesake = reader.login(&cli, "admin").await;
    for path in [&format!("{KEYS}/k"), "/v1/keyspaces/default/scan", "/v1/keyspaces/default"] {
        namesake.get(path).await.refused(404, "keyspace-not-found");
    }
    wrong.get("/v1/status").await.refused(401, "unauthenticated");
    wrong.answers(429).await;
    assert_eq!(reader.get(&format!("{KEYS}/k")).await.body, b"v");
    assert!(cluster.client().await.passwords().await.is_err(), "only admins list them");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_of_the_generated_form_is_accepted_on_stdin() {
    let mut cluster = Cluster::single().await;
    let (gateway, cli) = (Gateway::enable(&mut cluster, "").await, cluster.cli());
    let create = ["password", "create", "shop", "--stdin", "-o", "json"];
    let digits = "0123456789abcdef".repeat(4);
    let password = format!("atoll_{digits}");
    for input in [
        String::new(),
        "atoll_0123456789".to_owned(),
        password.replace('f', "g"),
        format!("{password}0"),
        format!("{password}\n{password}\n"),
        digits,
    ] {
        let refused = cli.run_with_input(&create, input.as_bytes()).await;
        let refused = refused.expect_code(2).expect_words(&["64 hexadecimal digits", "openssl"]);
        assert!(!refused.stderr.contains("0123456789"), "{refused}");
    }
    for ending in ["", "\n", "\r\n"] {
        let input = format!("{password}{ending}");
        let created = cli.run_with_input(&create, input.as_bytes()).await.expect_code(0);
        assert!(!created.to_string().contains(&password), "{created}");
        gateway.with_password(Some(password.as_str())).answers(200).await;
        let listed = atoll(&cli, "password list shop -o json").await.json();
        assert_eq!(listed.as_array().unwrap().len(), 1, "repeating it adds no password");
        assert_eq!(listed[0]["id"], created.json()["id"]);
    }
    // A generated password has the right form, but this one belongs to another name.
    let generated = gateway.password.as_deref().unwrap();
    cli.run_with_input(&create, generated.as_bytes())
        .await
        .expect_code(2)
        .expect_words(&["in use"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rotation_reaches_all_nodes_even_one_that_was_down() {
    let cluster = DevCluster::start(
        Seats::one().await,
        include_str!("../../../topology/single-dc.toml"),
        &[],
    )
    .await;
    let cli = cluster.cli();
    let old = Gateway::of(&cli, 0).await.login(&cli, "shop").await;
    let id = atoll(&cli, "password list shop -o json").await.json()[0]["id"].clone();
    let new = old.login(&cli, "shop").await;
    cli.run(&["password", "create", "shop"]).await.expect_code(2).expect_words(&["--id"]);
    old.answers(200).await;
    if is_available("curl --version", "the banner's commands") {
        let output = cluster.output();
        let lines = output.lines().filter(|line| line.starts_with("  curl"));
        let script = String::from_iter(lines.map(|line| format!("{line} --retry 9 --fail\n")));
        assert_eq!(shell(&script).output().unwrap().stdout, b"world");
    }
    atoll(&cli, "dev stop eu-3 --dir dev").await;
    let refused = new.get(&format!("{KEYS}/k?level=ALL")).await;
    assert_eq!((refused.status / 100, refused.header("retry-after")), (5, "1"));
    atoll(&cli, &format!("password revoke shop --id {}", id.as_str().unwrap())).await;
    atoll(&cli, "dev start eu-3 --dir dev").await;
    for node in 0..3 {
        let gateway = Gateway::of(&cli, node).await;
        gateway.with_password(old.password.as_deref()).answers(401).await;
        gateway.with_password(new.password.as_deref()).answers(200).await;
    }
    let search =
        shell(&format!("grep -rq {} .", new.password.unwrap())).current_dir(cluster.dir()).status();
    assert_eq!(search.unwrap().code(), Some(1), "no log or data file has the password");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn certificates_are_reloaded_and_revoked_without_a_restart() {
    let mut cluster = Cluster::single().await;
    let cli = cluster.cli();
    for line in ["cert gateway old.test", "cert gateway new.test --name next", "cert client shop"] {
        atoll(&cli, line).await;
    }
    let gateway = Gateway::enable(
        &mut cluster,
        "certificate = 'certs/gateway.crt'\nkey = 'certs/gateway.key'",
    )
    .await;
    let (anonymous, request) = (gateway.with_password(None), "GET /v1/keyspaces");
    gateway.send(request, "").await.is(400);
    for (client, holder, status) in
        [(&gateway, None, 200), (&anonymous, None, 401), (&anonymous, Some("eu-0"), 401)]
    {
        let mut stream = tls(&cluster, &gateway.address, "old.test", holder).await.unwrap();
        client.send_on(&mut stream, request, b"").await.is(status);
    }
    let mut shop = tls(&cluster, &gateway.address, "old.test", Some("shop")).await.unwrap();
    anonymous.send_on(&mut shop, request, b"").await.is(200);

    let replace = |kind| {
        std::fs::rename(
            cluster.path(&format!("certs/next.{kind}")),
            cluster.path(&format!("certs/gateway.{kind}")),
        )
    };
    replace("crt").unwrap();
    cluster.node(0).prints(&["the previous gateway certificate stays in use"]).await;
    tls(&cluster, &gateway.address, "old.test", None).await.unwrap();
    replace("key").unwrap();
    until("the new certificate is in use", async || {
        tls(&cluster, &gateway.address, "new.test", None).await
    })
    .await;

    atoll(&cli, "cert revoke certs/shop.crt").await;
    until("the open connection is refused", async || {
        let response = anonymous.send_on(&mut shop, request, b"").await;
        if response.status == 401 { Ok(()) } else { Err(response.head) }
    })
    .await;
}
