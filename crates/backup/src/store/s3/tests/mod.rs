//! Outages, slow links and the differences between S3 servers.

mod mock;

use object_store::ClientConfigKey::{ProxyExcludes, ProxyUrl};
use object_store::aws::AmazonS3Builder;
use object_store::aws::AmazonS3ConfigKey::Client;

use super::*;
use mock::Reply::{self, Cut, Silence, Slow, Stall, Status};
use mock::{Mock, STEP, STEP_BYTES};

const LONG: Duration = Duration::from_secs(600);
/// Slow transfers take at least three times as many steps.
const SHORT: Duration = STEP.saturating_mul(40);
const OK: Reply<'_> = Status(200, "");
const BUSY: Reply<'_> = Status(503, "<Error><Code>SlowDown</Code></Error>");

fn settings(builder: AmazonS3Builder) -> Settings {
    Settings { builder, ca_bundle: None, is_metadata_disabled: true }
}

fn with_keys(endpoint: &str) -> AmazonS3Builder {
    AmazonS3Builder::new()
        .with_bucket_name("bucket")
        .with_endpoint(endpoint)
        .with_access_key_id("tester")
        .with_secret_access_key("test-secret")
        // Overrides any proxy in the environment.
        .with_config(Client(ProxyUrl), endpoint)
        .with_config(Client(ProxyExcludes), "127.0.0.1")
}

fn start(timeout: Duration) -> (Mock, Bucket) {
    let mock = Mock::new();
    let mut bucket =
        Bucket::open(settings(with_keys(&mock.endpoint())), "p".into(), timeout).unwrap();
    bucket.retry.pause_max = STEP;
    (mock, bucket)
}

fn page(name: &str, next: &str) -> String {
    format!(
        "<R><Contents><Key>p/data/{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>\
         </Contents><NextContinuationToken>{next}</NextContinuationToken></R>"
    )
}

async fn names(bucket: &Bucket) -> io::Result<Vec<String>> {
    bucket.list("data").map_ok(|object| object.name).try_collect().await
}

#[tokio::test]
async fn every_call_outlasts_an_outage() {
    let (mock, bucket) = start(LONG);
    let page = page("a", "");
    let idle = Status(400, "<Error><Code>RequestTimeout</Code></Error>");
    let mut replies = [BUSY, Cut, Status(429, ""), Status(500, ""), idle].repeat(3);
    replies.push(Status(200, &page));
    mock.serve(&replies, bucket.put("a", "1".into())).await.0.unwrap();
    mock.serve(&replies, bucket.delete("a")).await.0.unwrap();
    assert_eq!(mock.serve(&replies, bucket.get("a")).await.0.unwrap().unwrap(), page);
    assert_eq!(mock.serve(&replies, names(&bucket)).await.0.unwrap(), ["data/a"]);
}

#[tokio::test]
async fn a_lasting_outage_reports_the_timeout_and_the_servers_error() {
    let (mock, bucket) = start(SHORT);
    let error = mock.serve(&[BUSY; 100], bucket.get("a")).await.0.unwrap_err().to_string();
    assert!(error.contains("--timeout 400ms") && error.contains("SlowDown"), "{error}");
}

#[tokio::test]
async fn refusals_are_not_retried() {
    let (mock, bucket) = start(LONG);
    for status in [400, 403, 404, 501] {
        mock.serve(&[Status(status, "")], bucket.put("a", "1".into())).await.0.unwrap_err();
    }
    assert_eq!(mock.serve(&[Status(404, "")], bucket.get("a")).await.0.unwrap(), None);
}

#[tokio::test]
async fn a_slow_upload_does_not_time_out() {
    let (mock, bucket) = start(SHORT);
    assert!(bucket.enforces_timeout());
    mock.serve(&[Slow("")], bucket.put("a", vec![0; 150 * STEP_BYTES].into())).await.0.unwrap();
}

#[tokio::test]
async fn a_slow_download_does_not_time_out() {
    let (mock, bucket) = start(SHORT);
    let body = "x".repeat(120);
    assert_eq!(mock.serve(&[Slow(&body)], bucket.get("a")).await.0.unwrap().unwrap(), body);
}

#[tokio::test]
async fn a_slow_listing_continues_at_the_page_that_stalled() {
    let (mock, bucket) = start(SHORT);
    let replies = [Slow(&page("a", "next")), Stall, Status(200, &page("b", ""))];
    let (names, requests) = mock.serve(&replies, names(&bucket)).await;
    assert_eq!(names.unwrap(), ["data/a", "data/b"]);
    assert!(requests[2].contains("continuation-token=next&list-type=2&prefix=p%2Fdata%2F "));
}

#[tokio::test]
async fn a_listing_that_does_not_advance_fails() {
    let (mock, bucket) = start(LONG);
    mock.serve(&[Status(200, &page("a", "same")); 2], names(&bucket)).await.0.unwrap_err();
}

#[tokio::test]
async fn stalled_transfers_time_out_after_a_second_attempt() {
    let (mock, bucket) = start(SHORT);
    let upload = mock.serve(&[Silence; 2], bucket.put("a", vec![0; 1 << 20].into())).await;
    let download = mock.serve(&[Stall; 2], async { bucket.get("a").await.map(drop) }).await;
    for (result, requests) in [upload, download] {
        assert!(result.unwrap_err().to_string().contains("stalled"));
        assert_eq!(requests.len(), 2);
    }
}

#[tokio::test]
async fn uploads_have_checksums_once_object_lock_requires_them() {
    let (mock, bucket) = start(LONG);
    let refusal = Status(400, "Object Lock requires Content-MD5 or x-amz-checksum-");
    let uploads = async {
        bucket.put("a", "1".into()).await.unwrap();
        bucket.put("b", "2".into()).await.unwrap();
    };
    let requests = mock.serve(&[refusal, OK, OK], uploads).await.1;
    let checksums = requests.iter().map(|head| head.contains("x-amz-checksum-sha256: "));
    assert!(checksums.eq([false, true, true]), "{requests:?}");
}

#[tokio::test]
async fn deleting_needs_no_bulk_delete() {
    let (mock, bucket) = start(LONG);
    for status in [204, 404] {
        let (result, requests) = mock.serve(&[Status(status, "")], bucket.delete("a")).await;
        result.unwrap();
        assert!(requests[0].starts_with("DELETE /bucket/p/a "), "{requests:?}");
    }
}

/// No client is built here, so nothing can be sent.
#[test]
fn unusable_settings_are_refused() {
    let refusal = |settings: Settings| settings.into_builder(LONG).unwrap_err().cause;
    let endpoint = "http://localhost:1";
    let keyless = AmazonS3Builder::new().with_endpoint(endpoint);
    assert!(refusal(settings(with_keys("localhost:1"))).contains("not a URL"));
    assert!(refusal(settings(keyless)).contains("no credentials"));
    assert!(refusal(settings(AmazonS3Builder::new())).contains("AWS_EC2_METADATA_DISABLED"));
    let ca_bundle = Some("/dev/null".into());
    assert!(
        refusal(Settings { ca_bundle, ..settings(with_keys(endpoint)) }).contains("no certificate")
    );
}
