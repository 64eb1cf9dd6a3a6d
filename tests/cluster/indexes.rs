//! Secondary indexes, queries and patches through the SDK, the command line and HTTP.

use atoll_client::admin::{IndexDefinition, IndexScope};
use atoll_client::{
    BatchResult, Client, Error, ErrorCode, ErrorKind, Keyspace, Level, Patch, PatchRejection,
    Query, RequestId, Role,
};
use serde_json::{Value, json};

use crate::gateway::Gateway;
use crate::grants::run;
use crate::harness::{Cli, Cluster, Seats, connect, until};
use crate::openapi::OpenApi;

const SHOP: &str = "/v1/keyspaces/shop";

const BY_CUSTOMER: &str =
    "index create by_customer -k shop --field customer:number --field date:string";

const TAKE_TWO: &str = r#"[{"op":"increment","path":"/stock","value":-2,"min":0}]"#;

/// The last two customers are the same number in floating point.
const VALUES: [(&str, &str); 7] = [
    ("7/91", r#"{"customer":7,"date":"2026-12-30"}"#),
    ("7/95", r#"{"customer":7.0,"date":"2027-01-05"}"#),
    ("7/97", r#"{"customer":7,"date":"2027-01-02"}"#),
    ("8/93", r#"{"customer":-8}"#),
    ("big/2", r#"{"customer":9007199254740992,"date":"x"}"#),
    ("big/3", r#"{"customer":9007199254740993,"date":"x"}"#),
    ("text", "not JSON"),
];

/// Creates the serial keyspace `shop` with [`VALUES`].
async fn stocked(cluster: &Cluster) -> (Cli, Client) {
    let cli = cluster.cli();
    run(&cli, "keyspace create shop --kind serial --group-by /").await.expect_code(0);
    let client = cluster.client().await;
    for (key, value) in VALUES {
        let set = async || client.keyspace("shop").set(key, value).await;
        until("the value is stored", async || set().await.map_err(|error| error.to_string())).await;
    }
    (cli, client)
}

async fn keys(query: Query) -> Vec<String> {
    let (mut items, mut keys) = (query.items(), Vec::new());
    while let Some(item) = items.next().await.unwrap() {
        keys.push(String::from_utf8(item.key().to_vec()).unwrap());
    }
    keys
}

async fn value(keyspace: &Keyspace, key: &str) -> String {
    String::from_utf8(keyspace.get(key).await.unwrap().bytes().unwrap().to_vec()).unwrap()
}

fn patch(text: &str) -> Patch {
    Patch::json(text).unwrap()
}

fn keys_of(page: &Value) -> Vec<&str> {
    page["items"].as_array().unwrap().iter().map(|item| item["key"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_queries_three_nodes() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (_, client) = stocked(&cluster).await;
    let (admin, shop) = (connect(&cluster.profile(), Role::Admin).await, client.keyspace("shop"));
    let fields = ["customer:number", "date:string"].map(|field| field.parse().unwrap());
    let whole = IndexDefinition::new(fields.to_vec());
    let mut grouped = IndexDefinition::new(fields[1..].to_vec());
    grouped.scope = IndexScope::Group;
    assert!(admin.create_index("shop", "by_customer", whole.clone()).await.unwrap());
    assert!(!admin.create_index("shop", "by_customer", whole.clone()).await.unwrap());
    assert!(admin.create_index("shop", "by_date", grouped).await.unwrap());
    until("all nodes have built both indexes", async || {
        let nodes = client.index_progress().await.unwrap();
        let indexes = nodes.iter().flat_map(|node| &node.result).flat_map(|own| &own.indexes);
        let built = indexes.filter(|index| index.built == index.partitions).count();
        if built == 6 { Ok(()) } else { Err(format!("{nodes:?}")) }
    })
    .await;
    assert_eq!(client.indexes("shop").await.unwrap().values().next(), Some(&whole));

    let query = || shop.query("by_customer");
    let all = ["8/93", "7/91", "7/97", "7/95", "big/2", "big/3"];
    assert_eq!(keys(query().page_size(1)).await, all);
    assert_eq!(keys(query().page_size(2).limit(3).level(Level::All)).await, all[..3]);
    assert_eq!(keys(query().eq(7).gte("2027-01").reverse()).await, ["7/95", "7/97"]);
    assert_eq!(keys(query().gt(9_007_199_254_740_992_u64).keys_only()).await, ["big/3"]);
    assert_eq!(keys(shop.query("by_date").group("7").prefix("2026")).await, ["7/91"]);
    let first = query().eq(7).limit(1).page().await.unwrap();
    assert_eq!(first.items()[0].versions().bytes().unwrap(), VALUES[0].1);
    let cursor = first.cursor().unwrap();
    assert_eq!(keys(query().eq(7).after(cursor.clone())).await, ["7/97", "7/95"]);
    for (bad, cause) in [
        (query().eq("seven"), "customer:number"),
        (query().eq(7).eq("a").lt(1), "no field left"),
        (query().eq(8).after(cursor.clone()), "cursor"),
        (shop.query("by_date"), "name the group"),
    ] {
        let error = bad.page().await.unwrap_err();
        assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(cause), "{error}");
    }

    shop.patch("7/91", patch(r#"{"customer":-8}"#)).await.unwrap();
    assert_eq!(keys(query().lt(0)).await, ["8/93", "7/91"]);
    admin.drop_index("shop", "by_customer").await.unwrap();
    until("the index is gone", async || match query().page().await {
        Err(error) if error.code() == Some(ErrorCode::IndexNotFound) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_patches_whole_or_not_at_all() {
    let cluster = Cluster::single().await;
    let (_, client) = stocked(&cluster).await;
    let shop = client.session().keyspace("shop");
    let missing = shop.patch("tea", patch(r#"{"stock":5}"#)).await;
    assert!(matches!(missing, Err(Error::PatchFailed(PatchRejection::KeyMissing))), "{missing:?}");
    let created = shop.patch("tea", patch(r#"{"stock":5}"#)).create().await.unwrap();
    let take = || shop.patch("tea", patch(TAKE_TWO));
    let taken = take().if_version(created.written().version()).await.unwrap();
    assert_eq!(taken.value(), r#"{"stock":3}"#);
    let stale = take().if_version(created.written().version()).await;
    assert!(matches!(stale, Err(Error::ConditionFailed { .. })), "{stale:?}");

    let (id, order) =
        (RequestId::new(), |key| shop.batch().set(key, "2 tea").with(take()).atomic());
    for _ in 0..2 {
        assert!(matches!(order("9/1").once(id).await.unwrap()[1], BatchResult::Written(_)));
    }
    let refused = order("9/2").await.unwrap_err();
    assert!(matches!(refused, Error::NotCommitted { index: 1, .. }), "{refused}");
    assert_eq!(refused.code(), Some(ErrorCode::OutOfRange));
    assert!(shop.get("9/2").await.unwrap().is_none());
    assert_eq!(value(&shop, "tea").await, r#"{"stock":1}"#);

    let plain = client.session().keyspace("default");
    plain.set("one", r#"{"a":1.10}"#).await.unwrap();
    plain.put("two", r#"{"a":1}"#).await.unwrap();
    plain.put("two", r#"{"a":2}"#).await.unwrap();
    let batch = plain.batch().patch("one", patch(r#"{"b":2}"#)).patch("two", patch("{}"));
    let results: Vec<_> = batch.await.into_iter().collect();
    let [Ok(BatchResult::Patched(one)), Err(two)] = &results[..] else { panic!("{results:?}") };
    assert_eq!(one.value(), r#"{"a":1.10,"b":2}"#);
    assert_eq!(two.kind(), ErrorKind::Conflict);
    assert_eq!(plain.get("two").await.unwrap().values().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_manages_indexes_and_patches() {
    let cluster = Cluster::single().await;
    let (cli, client) = stocked(&cluster).await;
    let ok = async |line: &str| run(&cli, line).await.expect_code(0);
    ok(BY_CUSTOMER).await.expect_words(&["5 of 7 sampled", "`date:string` is missing"]);
    assert_eq!(ok(&format!("{BY_CUSTOMER} -o json")).await.json()["created"], false);
    let query = "query by_customer -k shop --keys-only";
    assert_eq!(ok(&format!("{query} --eq -8")).await.text(), "8/93\n");
    let first = ok(&format!("{query} --eq 7 --reverse --limit 1")).await;
    let rest = first.stderr.trim().strip_prefix("there may be more: ").unwrap();
    assert_eq!(ok(&format!("{query} --eq 7 {rest}")).await.text(), "7/97\n7/91\n");
    let patched = ok(r#"patch 8/93 -k shop {"stock":1}"#).await;
    assert_eq!(patched.text(), "{\"customer\":-8,\"stock\":1}\n");

    ok("keyspace create sums --kind merged").await;
    for (line, code, cause) in [
        ("index create by_customer -k shop --field date:string", 2, "by_customer"),
        ("index create other -k shop --field date", 2, ":string"),
        ("index create other -k shop --field a:string --field a:string", 2, "twice"),
        ("index create other -k shop --field email:string --unique", 2, "claim key"),
        ("index create other --field a:string --per-group", 2, "no groups"),
        ("index create other -k sums --field a:string", 2, "merged"),
        ("index drop other -k shop", 2, "other"),
        ("query other -k shop", 2, "index not found"),
        ("query by_customer -k shop --eq seven", 2, "customer:number"),
        ("patch 8/93 -k shop {stock", 2, "not JSON"),
        (r#"patch 8/93 -k shop [{"op":"rename"}]"#, 2, "operation 0"),
        (&format!("patch 8/93 -k shop {TAKE_TWO}"), 9, "`min`"),
        (&format!("patch 8/93 {TAKE_TWO}"), 2, "serial keyspace"),
        ("patch text -k shop {}", 2, "not JSON"),
        ("patch absent -k shop {}", 3, "create"),
    ] {
        run(&cli, line).await.expect_code(code).expect_words(&[cause]);
    }
    assert_eq!(value(&client.keyspace("shop"), "8/93").await, patched.text().trim_end());
    let listed = ok("index list -o json").await.json();
    let [index] = &listed.as_array().unwrap()[..] else { panic!("{listed}") };
    assert_eq!(index["fields"], json!(["customer:number", "date:string"]));
    assert!(ok("index list -k shop").await.text().contains("ready"));
    let shown = ok("keyspace show shop").await;
    assert!(shown.text().contains("index by_customer: customer:number, date:string"), "{shown}");
    assert!(ok("status --storage").await.text().contains("secondary indexes"));

    ok("backup create saved --no-encryption -k shop").await;
    ok("backup restore saved --no-encryption -k shop --as copy").await;
    ok("index drop by_customer -k shop").await;
    assert_eq!(ok("index list -k shop -o json").await.json(), json!([]));
    until("the restored index is built", async || {
        let found = run(&cli, "query by_customer -k copy --count").await;
        if found.text() == "6\n" { Ok(()) } else { Err(found.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn http_queries_and_patches() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let (cli, _client) = stocked(&cluster).await;
    run(&cli, BY_CUSTOMER).await.expect_code(0);
    let openapi = OpenApi(gateway.send("GET /v1/openapi.json", "").await.json());
    let listed = gateway.send(&format!("GET {SHOP}/indexes"), "").await.is(200).json();
    openapi.check("get", "/v1/keyspaces/{keyspace}/indexes", &listed).unwrap();
    assert_eq!(listed["indexes"][0]["ready"], true);

    let query = async |options: &str, body: &str| {
        gateway.send(&format!("POST {SHOP}/query/by_customer?{options}"), body).await
    };
    let exact = query("", r#"{"eq": [9007199254740993]}"#).await.is(200).json();
    openapi.check("post", "/v1/keyspaces/{keyspace}/query/{index}", &exact).unwrap();
    assert_eq!(keys_of(&exact), ["big/3"]);
    let first = query("reverse=true&limit=1", r#"{"eq": [7], "gte": "2027"}"#).await.is(200).json();
    let next = json!({"eq": ["7"], "gte": "2027", "cursor": first["cursor"]}).to_string();
    let rest = query("reverse=true&keys_only=true", &next).await.is(200).json();
    assert_eq!([keys_of(&first), keys_of(&rest)], [["7/95"], ["7/97"]]);
    query("", &json!({"cursor": first["cursor"]}).to_string()).await.refused(409, "token-mismatch");
    for body in [r#"{"eq": [true]}"#, r#"{"gt": null}"#, r#"{"eq": [[7]]}"#, r#"{"equals": 7}"#] {
        query("", body).await.refused(400, "invalid-request");
    }
    gateway.send(&format!("POST {SHOP}/query/other"), "").await.refused(404, "index-not-found");
    http_patches(&gateway, &openapi).await;
}

async fn http_patches(gateway: &Gateway, openapi: &OpenApi) {
    let patch = async |rest: &str, body: &str| {
        gateway.send(&format!("PATCH {SHOP}/keys/{rest}"), body).await
    };
    let created = patch("tea?create=true", r#"{"stock":5,"name":"tea"}"#).await.is(200);
    let current = format!("tea\nIf-Match: {}", created.header("etag"));
    assert_eq!(patch(&current, TAKE_TWO).await.is(200).json(), json!({"stock": 3, "name": "tea"}));
    let once = format!("tea\nIdempotency-Key: {}", RequestId::new());
    let second_fails = r#"[{"op":"remove","path":"/name"},{"op":"remove","path":"/x"}]"#;
    for (rest, body, status, code) in [
        (current.as_str(), "{}", 412, "condition-failed"),
        ("tea", r#"[{"op":"test","path":"/stock","value":9}]"#, 412, "condition-failed"),
        ("tea", second_fails, 409, "patch-failed"),
        ("tea", r#"[{"op":"increment","path":"/name","value":1}]"#, 409, "not-a-number"),
        ("tea", "7", 400, "invalid-request"),
        (&once, TAKE_TWO, 400, "invalid-request"),
        ("text", "{}", 409, "wrong-type"),
        ("absent", "{}", 404, "key-not-found"),
    ] {
        patch(rest, body).await.refused(status, code);
    }
    let take = format!(r#"{{"op": "patch", "key": "tea", "patch": {TAKE_TWO}}}"#);
    let batch = async |body: String| gateway.send(&format!("POST {SHOP}/batch"), body).await;
    let twice = batch(format!(r#"{{"operations": [{take}, {take}]}}"#)).await.is(200).json();
    openapi.check("post", "/v1/keyspaces/{keyspace}/batch", &twice).unwrap();
    assert_eq!(twice["results"][0]["value"], r#"{"stock":1,"name":"tea"}"#);
    assert_eq!(twice["results"][1]["error"]["code"], "out-of-bounds");
    let new = r#"{"op": "patch", "key": "new", "patch": {}, "create": true}"#;
    let atomic = batch(format!(r#"{{"atomic": true, "operations": [{new}, {take}]}}"#)).await;
    assert_eq!(atomic.refused(409, "out-of-bounds").json()["operation"], 1);
    gateway.send(&format!("GET {SHOP}/keys/new"), "").await.refused(404, "key-not-found");
}
