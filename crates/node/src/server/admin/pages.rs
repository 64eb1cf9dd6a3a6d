//! The routes of the admin port.

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE};
use hyper::http::{HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};

use super::status;
use crate::request::service::Service;
use crate::telemetry::PROMETHEUS_CONTENT_TYPE;

const TEXT: &str = "text/plain; charset=utf-8";
const HTML: &str = "text/html; charset=utf-8";

/// The body of a 404 response.
const PATHS: &str = "There is no such page. These exist:
/livez    whether the process works
/readyz   whether this node serves; if not, why
/trafficz whether a load balancer should send it clients; if not, why
/metrics  everything that is measured, for Prometheus
/status   what the cluster can and cannot serve, for browsers
";

/// Answers a request without reading its body.
pub(super) async fn answer<B>(service: &Service, request: &Request<B>) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut refused = page(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Only GET is answered.\n");
        refused.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return refused;
    }
    match request.uri().path() {
        // A failed task stops the process, so any response proves liveness.
        "/livez" => page(StatusCode::OK, TEXT, "ok\n"),
        "/readyz" => readiness(&service.obstacles()),
        "/trafficz" => readiness(&service.traffic_obstacles()),
        "/metrics" => {
            page(StatusCode::OK, PROMETHEUS_CONTENT_TYPE, service.metrics().await.to_prometheus())
        }
        "/status" | "/" => {
            page(StatusCode::OK, HTML, status::page(&service.compute_overview().await))
        }
        _ => page(StatusCode::NOT_FOUND, TEXT, PATHS),
    }
}

fn readiness(obstacles: &[&str]) -> Response<Full<Bytes>> {
    if obstacles.is_empty() {
        return page(StatusCode::OK, TEXT, "ok\n");
    }
    page(StatusCode::SERVICE_UNAVAILABLE, TEXT, obstacles.join("\n") + "\n")
}

fn page(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let mut header = |name: HeaderName, value| {
        response.headers_mut().insert(name, HeaderValue::from_static(value))
    };
    header(CONTENT_TYPE, content_type);
    header(CACHE_CONTROL, "no-store");
    response
}
