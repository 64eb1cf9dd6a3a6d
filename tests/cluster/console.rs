//! The web console: its logins, its guards, its routes, and its pages in a browser.

use std::cell::RefCell;
use std::collections::BTreeSet;

use atoll_admin::plan::{ChangeSet, Proposal};
use atoll_client::admin::Password;
use atoll_client::{ErrorKind, ProfileFile, Role};
use serde_json::{Value, json};

use crate::gateway::{Gateway, Response, atoll};
use crate::harness::{
    CLUSTER, Cli, Cluster, DevCluster, ROOT, Seats, connect, is_available, name, shell, until,
};
use crate::openapi::OpenApi;

const LOGIN: &str = "POST /v1/console/session";
const SESSION: &str = "GET /v1/console/session";

/// Sends requests as the console does. `get` and `post` check each successful reply against its OpenAPI schema.
struct Browser(Gateway);

impl Browser {
    /// Holds an unused login link.
    async fn with_link(cli: &Cli) -> Self {
        let printed = atoll(cli, "console --print-url").await;
        let link = printed.text().trim().strip_prefix("http://").unwrap();
        let (address, token) = link.split_once("/console/#login=").unwrap();
        Self(Gateway { address: address.to_owned(), password: Some(token.to_owned()) })
    }

    async fn admin(cli: &Cli) -> Self {
        Self::with_link(cli).await.log_in().await
    }

    async fn log_in(&self) -> Self {
        Self(self.0.with_password(self.send(LOGIN).await.is(200).json()["token"].as_str()))
    }

    async fn send(&self, lines: &str) -> Response {
        self.0.send(&format!("{lines}\nHost: localhost:1"), "").await
    }

    async fn post(&self, path: &str, body: Value) -> Response {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.0.send(&format!("POST /v1/{path}\nHost: localhost:1"), body).await;
        if response.status == 200 {
            self.assert_conforms("post", path, &response.json()).await;
        }
        response
    }

    async fn get(&self, path: &str) -> Value {
        let reply = self.send(&format!("GET /v1/{path}")).await.is(200).json();
        self.assert_conforms("get", path, &reply).await;
        reply
    }

    async fn openapi(&self) -> OpenApi {
        OpenApi(self.send("GET /v1/openapi.json").await.is(200).json())
    }

    async fn assert_conforms(&self, method: &str, path: &str, reply: &Value) {
        let route =
            format!("/v1/{}", path.split('?').next().unwrap()).replace("default", "{keyspace}");
        assert_eq!(self.openapi().await.check(method, &route, reply), Ok(()), "{route}: {reply}");
    }

    async fn sees(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        until(what, async || {
            let overview = self.get("admin/overview").await;
            if holds(&overview) { Ok(overview) } else { Err(overview.to_string()) }
        })
        .await
    }

    /// Waits until the console, `/v1/status` and `atoll status` list exactly the `expected` problems, and agree on the health.
    async fn all_list(&self, cli: &Cli, expected: &[&str]) {
        let is_healthy = expected.iter().all(|problem| problem.starts_with("notice"));
        let label = |problem: &Value| {
            ["severity", "code", "subject"]
                .map(|member| problem[member].as_str().unwrap())
                .join(" ")
        };
        // A cut link also causes lag, but only if the test runs long enough.
        let is_stable = |problem: &&Value| is_healthy || problem["code"] != "replication-lag";
        until(&format!("all list {expected:?}"), async || {
            let console = self.get("admin/overview").await;
            let http = self.get("status").await;
            let checked = cli.run(&["status", "--check", "-o", "json"]).await;
            let command: Value =
                serde_json::from_str(checked.text()).map_err(|_| checked.stderr.clone())?;
            let lists = [&console["problems"], &http["problems"], &command["problem_details"]].map(
                |list| {
                    list.as_array().unwrap().iter().filter(is_stable).map(label).collect::<Vec<_>>()
                },
            );
            if lists.iter().any(|list| list != expected) {
                return Err(format!("{lists:?}"));
            }
            let verdicts =
                [console["health"] == "ok", http["healthy"] == true, command["health"] == "ok"];
            assert_eq!(verdicts, [is_healthy; 3]);
            checked.expect_code(if is_healthy { 0 } else { 8 });
            Ok(())
        })
        .await;
    }

    /// `METHOD PATH` of the routes in the OpenAPI document that start with `prefix`.
    async fn routes(&self, prefix: &str) -> Vec<String> {
        let OpenApi(document) = self.openapi().await;
        let paths = document["paths"]
            .as_object()
            .unwrap()
            .iter()
            .filter(|(path, _)| path.starts_with(prefix));
        paths
            .flat_map(|(path, methods)| {
                methods
                    .as_object()
                    .unwrap()
                    .keys()
                    .map(move |method| format!("{} {path}", method.to_uppercase()))
            })
            .collect()
    }
}

/// A node with a gateway, and a browser that holds the password of `app`.
async fn single(settings: &str) -> (Cluster, Cli, Browser) {
    let mut cluster = Cluster::single().await;
    let (gateway, cli) = (Gateway::enable(&mut cluster, settings).await, cluster.cli());
    (cluster, cli, Browser(gateway))
}

/// `atoll dev` with one node in each datacenter, and an admin's console on `eu-1`.
async fn dev(dcs: &[&str]) -> (DevCluster, Browser) {
    let dc = |dc| {
        format!(
            "[[dc]]\nname = '{dc}'\nreplication_factor = 1\n[[node]]\nid = '{dc}-1'\ndc = '{dc}'\nrack = 'a'\n"
        )
    };
    let topology = format!(
        "cluster = '{CLUSTER}'\npartitions = 16\n{}",
        String::from_iter(dcs.iter().map(dc))
    );
    let cluster = DevCluster::start(Seats::one().await, &topology, &[]).await;
    let admin = Browser::admin(&cluster.cli()).await;
    (cluster, admin)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_needs_an_admin_and_a_gateway_and_works_once() {
    let mut cluster = Cluster::single().await;
    let cli = cluster.cli();
    cli.run(&["console", "--print-url"]).await.expect_code(2).expect_words(&["gateway.http"]);
    Gateway::enable(&mut cluster, "").await;
    cli.run(&["console", "--print-url", "--node", "eu-9"])
        .await
        .expect_code(2)
        .expect_words(&["eu-9"]);
    let tunnel = atoll(&cli, "console --print-url --node eu-0 --url https://localhost:1").await;
    assert!(tunnel.text().starts_with("https://localhost:1/console/#login="));
    let proxy = atoll(&cli, "console --print-url --url https://localhost:2").await;
    assert!(proxy.text().starts_with("https://localhost:2/console/#login="));
    let denied =
        cluster.client().await.console_link(&name("eu-0"), Password::generate().hash()).await;
    assert_eq!(denied.unwrap_err().kind(), ErrorKind::Denied);

    let link = Browser::with_link(&cli).await;
    link.send("GET /v1/admin/overview").await.refused(401, "unauthenticated");
    let admin = link.log_in().await;
    let session = admin.get("console/session").await;
    assert_eq!(
        json!([session["admin"], session["dev"], session["node"], session["token"]]),
        json!([true, false, "eu-0", null])
    );
    for used in [&link, &admin] {
        used.send(LOGIN).await.refused(401, "unauthenticated");
        let log = std::fs::read_to_string(cluster.log("eu-0")).unwrap();
        assert!(!log.contains(used.0.password.as_ref().unwrap()));
    }
    assert!(admin.routes("/v1/dev").await.is_empty());
    admin.send("POST /v1/dev/heal").await.refused(404, "route-not-found");
    let refused =
        admin.send("POST /v1/admin/repair/start\nIdempotency-Key: 7").await.is(400).json();
    assert!(refused["detail"].as_str().unwrap().contains("Idempotency-Key"), "{refused}");
    cluster
        .cli_with(|profile| profile.admin = None)
        .run(&["console", "--print-url"])
        .await
        .expect_code(7);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn logout_and_revocation_end_a_session() {
    let (_cluster, cli, app) = single("").await;
    let (first, second) = (app.log_in().await, app.log_in().await);
    first.send("DELETE /v1/console/session").await.is(204);
    first.send("GET /v1/keyspaces").await.refused(401, "unauthenticated");
    assert_eq!(second.get("console/session").await["admin"], false);
    atoll(&cli, "password revoke app").await;
    second.send(SESSION).await.refused(401, "unauthenticated");

    let (admin, link) = (Browser::admin(&cli).await, Browser::with_link(&cli).await);
    atoll(&cli, "cert revoke certs/admin.crt --offline").await;
    until("the admin's session has ended", async || {
        match admin.send("GET /v1/admin/overview").await.status {
            401 => Ok(()),
            status => Err(status.to_string()),
        }
    })
    .await;
    link.send(LOGIN).await.refused(401, "unauthenticated");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn other_sites_and_hosts_are_refused() {
    let (_cluster, _, app) = single("console_hosts = ['console.test']").await;
    let (session, anonymous) = (app.log_in().await, Browser(app.0.with_password(None)));
    for (browser, route) in [
        (&anonymous, "GET /console/"),
        (&app, LOGIN),
        (&app, "GET /v1/admin/overview"),
        (&session, "GET /v1/keyspaces"),
    ] {
        for host in ["other.test", "console.test.other.test", "localhost@other.test", ""] {
            browser
                .0
                .send(&format!("{route}\nHost: {host}"), "")
                .await
                .refused(403, "unknown-host");
        }
        for host in ["Console.test", "127.0.0.1:1", "[::1]:1"] {
            browser
                .0
                .send(&format!("{route}\nHost: {host}\nOrigin: http://{host}"), "")
                .await
                .is(200);
        }
        for header in [
            "Origin: http://other.test",
            "Origin: http://localhost:2",
            "Origin: null",
            "Sec-Fetch-Site: cross-site",
            "Sec-Fetch-Site: same-site",
        ] {
            browser.send(&format!("{route}\n{header}")).await.refused(403, "cross-site");
        }
    }
    app.0.send("GET /v1/keyspaces\nHost: other.test\nOrigin: null", "").await.is(200);
    anonymous
        .send("GET /console/\nSec-Fetch-Site: cross-site\nSec-Fetch-Dest: document")
        .await
        .is(200);
    assert_eq!(anonymous.send("GET /console").await.is(307).header("location"), "/console/");
    anonymous.send("GET /console/../Cargo.toml").await.refused(404, "route-not-found");
    for (path, content_type, content) in atoll_console::FILES {
        let file = anonymous.send(&format!("GET {path}")).await.is(200);
        assert_eq!(
            (file.header("content-type"), file.header("x-content-type-options")),
            (content_type, "nosniff")
        );
        let policy = file.header("content-security-policy");
        assert!(
            policy.starts_with("default-src 'none'")
                && policy.contains("frame-ancestors 'none'")
                && !policy.contains("unsafe")
        );
        assert!(file.body == content);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_reader_changes_nothing_and_sees_no_hidden_keyspace() {
    let (cluster, admin) = dev(&["eu", "us"]).await;
    let cli = cluster.cli();
    for line in [
        "keyspace create payroll",
        "keyspace grant payroll hr write",
        "keyspace grant default app read",
    ] {
        atoll(&cli, line).await;
    }
    let password = atoll(&cli, "password create app").await;
    let reader = Browser(admin.0.with_password(Some(password.text().trim()))).log_in().await;
    let anonymous = Browser(admin.0.with_password(None));
    let routes = [admin.routes("/v1/admin").await, admin.routes("/v1/dev").await].concat();
    let manual = std::fs::read_to_string(format!("{ROOT}/docs/reference/http-api.md")).unwrap();
    for route in routes {
        assert!(manual.contains(&route), "{route} is not documented");
        let on = |keyspace| {
            route.replace("{keyspace}", keyspace).replace("/replicas", "/replicas?key=k")
        };
        anonymous.send(&on("default")).await.refused(401, "unauthenticated");
        let response = reader.send(&on("default")).await;
        let names_clients = ["/access", "/audit", "/top"].iter().any(|end| route.ends_with(end));
        if route.starts_with("GET /v1/admin") && !names_clients {
            assert!(!response.is(200).json().to_string().contains("payroll"), "{route}");
        } else {
            response.refused(403, "denied");
        }
        if route.contains("{keyspace}") {
            admin.send(&on("payroll")).await.is(200);
            reader.send(&on("payroll")).await.refused(404, "keyspace-not-found");
            reader.send(&on("%00")).await.refused(400, "invalid-request");
        }
    }
    reader.send("PUT /v1/keyspaces/default/keys/k").await.refused(403, "denied");
    for (browser, writable) in [(&reader, false), (&admin, true)] {
        assert_eq!(browser.get("keyspaces/default").await["writable"], writable);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_and_maintenance_routes_match_the_command_line() {
    let (_cluster, cli, _) = single("").await;
    let admin = Browser::admin(&cli).await;
    for line in ["set plain v", "put <script> a", "put <script> b"] {
        atoll(&cli, line).await;
    }
    let printed = async |line: &str| atoll(&cli, &format!("{line} -o json")).await.json();
    assert_eq!(
        admin.get("admin/keyspaces/default/replicas?key=%3Cscript%3E").await,
        printed("explain <script>").await
    );
    assert_eq!(
        admin.get("admin/keyspaces/default/usage").await,
        printed("keyspace usage").await[0]
    );
    for (route, line) in [
        ("topology", "topology show"),
        ("scaling", "scale status"),
        ("hints", "hints list"),
        ("tombstones", "tombstones"),
    ] {
        assert_eq!(admin.get(&format!("admin/{route}")).await, printed(line).await);
    }
    let ring = admin.get("admin/keyspaces/default/ring").await;
    assert_eq!(
        (&ring["nodes"], &ring["dcs"][0]["owners"][0]),
        (&printed("ring").await["nodes"], &json!([0]))
    );
    let conflicts = admin.get("keyspaces/default/scan?siblings_only=true").await;
    assert_eq!(
        json!([conflicts["items"][0]["key"], conflicts["items"][1]]),
        json!(["<script>", null])
    );
    let storage = &admin.get("admin/storage").await["nodes"][0];
    assert_eq!(storage["state"], "up");
    assert!(storage["disk_free_bytes"].as_u64().unwrap() < storage["disk_bytes"].as_u64().unwrap());
    assert!(admin.get("admin/certificates").await[0]["expires_at"].is_string());
    for (verb, paused) in [("pause", true), ("start", false)] {
        admin.post(&format!("admin/repair/{verb}"), Value::Null).await.is(200);
        assert_eq!(admin.get("admin/repair").await[0]["paused"], paused);
    }
    for path in ["keyspaces/default/replicas", "overview?typo=1"] {
        admin.send(&format!("GET /v1/admin/{path}")).await.refused(400, "invalid-request");
    }
    admin.send("GET /v1/admin/repair/pause").await.refused(405, "method-not-allowed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn admins_see_access_activity_and_the_audit_log() {
    let (_cluster, cli, app) = single("").await;
    let admin = Browser::admin(&cli).await;
    for line in [
        "keyspace default-access closed",
        "keyspace create payroll",
        "keyspace create shop",
        "keyspace grant shop app write",
        "client limit app 500",
    ] {
        atoll(&cli, line).await;
    }
    let access = admin.get("admin/access").await;
    assert_eq!(access["default_access"], "closed");
    assert_eq!(
        access["keyspaces"],
        json!([
            {"name": "default", "open": true, "grants": []},
            {"name": "payroll", "open": false, "grants": []},
            {"name": "shop", "open": false, "grants": [{"client": "app", "right": "write"}]},
        ])
    );
    assert_eq!(access["clients"][0]["rate_limit"], 500);
    assert!(access["clients"][0]["passwords"][0]["id"].is_string());

    let newest = admin.get("admin/audit?action=keyspace.create&limit=1").await;
    assert_eq!(json!([newest["records"][0]["object"], newest["more"]]), json!(["shop", true]));
    let time = newest["records"][0]["time"].as_str().unwrap();
    let older = admin.get(&format!("admin/audit?action=keyspace.create&until={time}")).await;
    assert_eq!(json!([older["records"][0]["object"], older["more"]]), json!(["payroll", false]));

    let grants = admin.get("admin/audit?action=keyspace.&object=app").await;
    assert_eq!(grants["records"][0]["action"], "keyspace.grant");

    until("the client is the busiest", async || {
        app.send("PUT /v1/keyspaces/shop/keys/k").await;
        let top = admin.get("admin/top?limit=1").await;
        let busiest = json!([top["clients"][0]["rate_limit"], top["keyspaces"][0]["name"]]);
        if busiest == json!([500, "shop"]) { Ok(()) } else { Err(top.to_string()) }
    })
    .await;
    for path in [
        "audit?since=today",
        "audit?outcome=fine",
        "audit?typo=1",
        "audit?limit=1001",
        "top?limit=0",
    ] {
        admin.send(&format!("GET /v1/admin/{path}")).await.refused(400, "invalid-request");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_overview_follows_load_and_faults() {
    let (cluster, admin) = dev(&["eu", "us"]).await;
    atoll(&cluster.cli(), "keyspace create exact --conflict serial").await;
    assert!(cluster.output().contains("atoll console"));
    for (path, body) in [
        ("dev/kill", json!({"target": "us"})),
        ("dev/kill", json!({"target": "us", "confirm": "yes"})),
        ("dev/kill", json!({"target": "eu", "confirm": "eu"})),
        ("dev/kill", json!({"target": "eu-1", "confirm": "eu-1"})),
        ("dev/start", json!({"target": "mars"})),
        ("dev/cut", json!({"one": "mars"})),
        ("dev/add", json!({"node": "--help"})),
        ("dev/rate", json!({"one": "us", "kbit_per_second": 0})),
        ("dev/delay", json!({"one": "us", "delay_ms": 2_001})),
        ("dev/load", json!({"seconds": 601})),
        ("admin/hints/drop", json!({"target": "us-1", "confirm": ""})),
    ] {
        admin.post(path, body).await.refused(400, "invalid-request");
    }
    admin.post("dev/load", json!({"seconds": 600})).await.is(200);
    assert_ne!(admin.get("dev/load").await["seconds_left"], 0);
    admin
        .sees("both datacenters write", |all| {
            (0..2).all(|dc| {
                all["dcs"][dc]["requests"]["writes"]["p99_us"].is_number()
                    && all["links"][dc]["bytes_per_second"].as_f64() > Some(0.0)
            })
        })
        .await;
    admin.post("dev/delay", json!({"one": "eu", "other": "us", "delay_ms": 50})).await.is(200);
    admin.sees("the link is slow", |all| all["links"][0]["rtt_us"].as_u64() > Some(50_000)).await;
    admin.post("dev/rate", json!({"one": "us", "kbit_per_second": 5_000})).await.is(200);
    let faults = admin.get("dev/faults").await;
    assert_eq!(faults[0]["node"], "eu-1");
    assert!(faults[0]["links"][0].as_str().unwrap().starts_with("→ us-1: delay 50ms, rate 5"));
    admin.sees("us reports its replication", |all| all["replication"][1]["lag_ms"].is_u64()).await;
    admin.post("dev/cut", json!({"one": "us"})).await.is(200);
    admin
        .sees("us falls behind", |all| {
            all["links"][0]["state"] == "down" && all["links"][0]["lag_ms"].as_u64() > Some(1_000)
        })
        .await;
    assert_eq!(admin.post("dev/load", json!({"seconds": 0})).await.json()["seconds_left"], 0);
    admin.post("admin/hints/drop", json!({"target": "us-1", "confirm": "us-1"})).await.is(200);
    admin.post("dev/heal", Value::Null).await.is(200);
    admin
        .sees("all is quiet", |all| {
            all["health"] == "ok" && all["requests"]["writes"]["per_second"] == 0.0
        })
        .await;
    admin.post("admin/hints/replay", Value::Null).await.is(200);

    admin.post("dev/kill", json!({"target": "us", "confirm": "us"})).await.is(200);
    let all = admin.sees("us is down", |all| all["problems"][0]["code"] == "dc-down").await;
    assert_eq!(
        all["summary"],
        "1 of 2 nodes is not answering: LOCAL_QUORUM fails in us, but works in eu. Serial keyspaces fail in eu."
    );
    assert_eq!(all["dcs"][0]["levels"][2], json!({"level": "QUORUM", "share": 0.0}));
    assert_eq!(all["dcs"][0]["serial_share"], 0.0);
    admin.post("dev/start", json!({"target": "us-1"})).await.is(200);
    admin.sees("us is back", |all| all["health"] == "ok").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_round_trip_time_of_an_idle_link_follows_a_delay_at_once() {
    let (_cluster, admin) = dev(&["eu", "us"]).await;
    admin.post("dev/delay", json!({"one": "us", "delay_ms": 300})).await.is(200);
    let samples = RefCell::new(BTreeSet::new());
    admin
        .sees("the whole delay", |all| {
            samples.borrow_mut().insert(all["sampled_at_ms"].as_u64());
            all["links"][0]["rtt_us"].as_u64() >= Some(600_000)
        })
        .await;
    // A probe may take as long as ten samples. A smoothed estimate only approaches the delay.
    assert!(samples.borrow().len() <= 12, "{samples:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_busiest_keys_include_transactions_and_name_residency_rules() {
    let (cluster, admin) = dev(&["eu", "us"]).await;
    for line in ["orders --kind serial --residency eu", "stock --kind serial --residency eu"] {
        atoll(&cluster.cli(), &format!("keyspace create {line}")).await;
    }
    let set = |keyspace, key| json!({"op": "set", "keyspace": keyspace, "key": key, "value": "1"});
    let top = until("the keys are listed", async || {
        for operations in
            [[set("orders", "a"), set("orders", "b")], [set("orders", "c"), set("stock", "d")]]
        {
            let batch = json!({"atomic": true, "operations": operations}).to_string();
            admin.0.send("POST /v1/keyspaces/orders/batch\nHost: localhost:1", batch).await;
        }
        let top = admin.get("admin/top").await;
        let name = |row: &Value| format!("{} {}", row["keyspace"], row["key"]).replace('"', "");
        let keys: BTreeSet<_> = top["keys"].as_array().unwrap().iter().map(name).collect();
        let is_complete = keys.iter().eq(["orders a", "orders b", "orders c", "stock d"]);
        if is_complete { Ok(top) } else { Err(top.to_string()) }
    })
    .await;
    assert_eq!(top["keyspaces"][0]["keys_counted_in"], json!(["eu"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_removed_node_names_another_and_leaves_the_dev_cluster() {
    let (cluster, admin) = dev(&["eu", "us"]).await;
    let cli = cluster.cli();
    for line in ["dev add eu-2 --dir dev", "topology remove eu-1"] {
        atoll(&cli, line).await;
    }
    let all = admin.sees("its removal", |all| all["health"] == "unknown").await;
    assert!(all["summary"].as_str().unwrap().starts_with("Node eu-1 was removed"), "{all}");
    assert_eq!(all["problems"], json!([]));

    for line in ["dev kill eu-1 --dir dev", "dev start eu-1 --dir dev"] {
        atoll(&cli, line).await;
    }
    until("it is not restarted", async || {
        let output = cluster.output();
        output.contains("eu-1: was removed from the cluster").then_some(()).ok_or(output)
    })
    .await;
    let cluster = cluster.start_again().await;
    let nodes: Vec<_> = cluster.roster().into_iter().map(|entry| entry.id).collect();
    assert_eq!(nodes, ["eu-2", "us-1"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cut_between_two_other_datacenters_limits_only_their_levels() {
    let (_cluster, admin) = dev(&["eu", "sa", "us"]).await;
    admin.post("dev/cut", json!({"one": "sa", "other": "us"})).await.is(200);
    admin
        .sees("ALL works only in eu, and QUORUM everywhere", |all| {
            let shares =
                |level: usize| json!([0, 1, 2].map(|dc| &all["dcs"][dc]["levels"][level]["share"]));
            all["problems"][0]["code"] == "link-down"
                && shares(2) == json!([1.0, 1.0, 1.0])
                && shares(4) == json!([1.0, 0.0, 0.0])
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn status_http_and_console_list_the_same_problems() {
    let (cluster, admin) = dev(&["eu", "sa", "us"]).await;
    let cli = cluster.cli();
    admin.all_list(&cli, &[]).await;
    atoll(&cli, "topology pause").await;
    let paused = &format!("notice moves-paused {CLUSTER}");
    admin.all_list(&cli, &[paused]).await;
    atoll(&cli, "fault partition sa us").await;
    admin.all_list(&cli, &["degraded link-down sa – us", paused]).await;
    atoll(&cli, "keyspace create payroll --rf eu=0,sa=0,us=1").await;
    atoll(&cli, "keyspace grant payroll finance read").await;
    let password = atoll(&cli, "password create shop").await;
    let shop = Browser(admin.0.with_password(Some(password.text().trim())));
    admin.post("dev/kill", json!({"target": "us", "confirm": "us"})).await.is(200);
    let outage =
        ["degraded dc-down us", "degraded no-quorum us", "degraded keyspace-unavailable payroll"];
    let at_risk = &format!("notice voters-at-risk {CLUSTER}");
    admin
        .all_list(&cli, &[outage, [paused, at_risk, "notice fewer-replicas payroll"]].concat())
        .await;
    assert_eq!(admin.get("admin/overview").await["dcs"][0]["levels"][0]["keyspaces"]["failing"], 1);
    for path in ["status", "admin/overview"] {
        let reply = shop.get(path).await.to_string();
        assert!(reply.contains("`default`") && !reply.contains("payroll"), "{reply}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_stopped_node_without_data_is_only_a_notice() {
    let (_cluster, cli, app) = single("").await;
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    atoll(&cli, &format!("topology add eu/a/edge {address} --capacity 0")).await;
    app.all_list(&cli, &["notice node-down edge"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn schemas_describe_real_replies_and_reject_altered_ones() {
    let (cluster, admin) = dev(&["eu", "us"]).await;
    atoll(&cluster.cli(), "scale set eu").await;
    admin.post("dev/kill", json!({"target": "us", "confirm": "us"})).await.is(200);
    let overview = admin.sees("us is down", |all| all["nodes"][1]["state"] == "down").await;
    for route in admin.routes("/v1/admin").await {
        let Some(path) = route.strip_prefix("GET /v1/") else { continue };
        let path = path.replace("{keyspace}", "default").replace("/replicas", "/replicas?key=k");
        assert_ne!(admin.get(&path).await, json!([]), "{route}");
    }
    let document = admin.openapi().await;
    let alterations: [fn(&mut Value); 4] = [
        |node| node["state"] = json!("asleep"),
        |node| node["data_bytes"] = json!("1"),
        |node| node["undocumented"] = json!(1),
        |node| drop(node.as_object_mut().unwrap().remove("version")),
    ];
    for alter in alterations {
        let mut reply = overview.clone();
        alter(&mut reply["nodes"][0]);
        assert!(document.check("get", "/v1/admin/overview", &reply).is_err(), "{reply}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_applied_only_with_its_epoch_and_the_clusters_name() {
    let (_cluster, admin) = dev(&["eu", "us"]).await;
    assert_eq!(admin.post("admin/moves/pause", Value::Null).await.is(200).json()["paused"], true);
    admin.post("dev/add", json!({})).await.is(200);
    admin
        .sees("partitions move", |all| all["moving"] == 8 && all["nodes"][2]["state"] == "up")
        .await;
    let moves = admin.get("admin/moves").await;
    assert_eq!(
        moves["transfers"],
        json!([{"dc": "eu", "from": "eu-1", "to": "eu-2", "copying": 8, "switching": 0}])
    );
    assert!(moves["obstacle"].as_str().unwrap().contains("paused"));
    assert_eq!(
        admin.get("admin/keyspaces/default/ring").await["dcs"][0]["moving"]
            .as_array()
            .unwrap()
            .len(),
        8
    );
    admin.post("admin/moves/resume", Value::Null).await.is(200);
    admin.sees("they have moved", |all| all["moving"] == 0).await;

    for wrong in [
        json!({}),
        json!({"typo": []}),
        json!({"weigh": ["eu-2=NaN"]}),
        json!({"remove": ["mars"]}),
        json!({"remove": ["eu-1", "eu-2", "us-1"]}),
        json!({"factor": ["default:eu=255"]}),
    ] {
        admin.post("admin/topology/plan", wrong).await.refused(400, "invalid-request");
    }
    let changes = json!({"remove": ["eu-2"]});
    let apply = async |epoch: &Value, confirm: &str| {
        admin
            .post(
                "admin/topology/apply",
                json!({"changes": changes, "epoch": epoch, "confirm": confirm}),
            )
            .await
    };
    apply(&json!(1), CLUSTER).await.refused(409, "stale-plan");
    until("a current plan is applied", async || {
        let plan = admin.post("admin/topology/plan", changes.clone()).await.is(200).json();
        assert_eq!(plan["moves"], 8);
        apply(&plan["epoch"], "yes").await.refused(400, "invalid-request");
        let applied = apply(&plan["epoch"], CLUSTER).await;
        if applied.status == 409 { Err(applied.json().to_string()) } else { Ok(applied.is(200)) }
    })
    .await;
    admin.sees("the node has left", |all| all["nodes"][2].is_null()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_one_of_two_concurrent_plans_is_applied() {
    let (_cluster, admin) = dev(&["eu", "us"]).await;
    for round in 0..3 {
        let epoch = admin.get("admin/topology").await["epoch"].as_u64().unwrap();
        let apply = async |dc: &str| {
            let changes = json!({"add_dc": [format!("{dc}{round}")]});
            let body = json!({"changes": changes, "epoch": epoch, "confirm": CLUSTER});
            admin.post("admin/topology/apply", body).await
        };
        let mut replies = <[Response; 2]>::from(tokio::join!(apply("a"), apply("b")));
        replies.sort_by_key(|reply| reply.status);
        let [winner, loser] = replies;
        winner.is(200);
        loser.refused(409, "stale-plan");
        assert_eq!(admin.get("admin/topology").await["epoch"], epoch + 1);
    }
}

/// The steps of `atoll topology apply`, with another command between them.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_commands_plan_survives_only_unrelated_changes() {
    let (cluster, _) = dev(&["eu", "us"]).await;
    let client = connect(&ProfileFile::load(&cluster.profile_path()).unwrap(), Role::Admin).await;
    for (dc, concurrent, is_applied) in [
        ("a", "topology pause", true),
        ("b", "topology add-dc b", true),
        ("c", "topology add-dc other", false),
        ("d", "topology weigh eu-1 2", false),
    ] {
        let changes = ChangeSet { add_dc: vec![name(dc)], ..ChangeSet::default() };
        let proposal = Proposal::new(&client, &changes).await.unwrap();
        atoll(&cluster.cli(), concurrent).await;
        match proposal.apply(&client).await {
            Ok(_) => assert!(is_applied, "{concurrent}"),
            Err(atoll_admin::Error::StalePlan(_)) => assert!(!is_applied, "{concurrent}"),
            Err(error) => panic!("{concurrent}: {error}"),
        }
        assert_eq!(client.topology().await.unwrap().dc_by_name(&name(dc)).is_some(), is_applied);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_http_and_console_show_the_build() {
    let (cluster, cli, app) = single("").await;
    let build = &cluster.client().await.builds().await.unwrap()[&name("eu-0")];
    let overview =
        app.sees("the commit", |all| all["nodes"][0]["commit"] == json!(build.commit)).await;
    for document in [overview, app.get("status").await, atoll(&cli, "status -o json").await.json()]
    {
        assert_eq!(document["nodes"][0]["version"], env!("CARGO_PKG_VERSION"));
        assert_eq!(document["nodes"][0]["commit"], json!(build.commit));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_pages_pass_their_checks_in_a_browser() {
    let web = format!("{ROOT}/crates/console/web");
    let probe = format!("command -v chromium && command -v node && test -d '{web}/node_modules'");
    if !is_available(&probe, "the console's browser tests") {
        return;
    }
    let _seats = Seats::all().await;
    let output = shell(&format!("exec '{web}/test' '{}' 2>&1", env!("CARGO_BIN_EXE_atoll")))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
