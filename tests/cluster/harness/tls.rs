//! TLS connections to gateways.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::Cluster;

/// A TLS connection to `host`, with the client certificate of `holder` if there is one.
pub(crate) async fn tls(
    cluster: &Cluster,
    address: &str,
    host: &'static str,
    holder: Option<&str>,
) -> Result<TlsStream<TcpStream>, String> {
    let certificate =
        |name| CertificateDer::from_pem_file(cluster.path(&format!("certs/{name}.crt"))).unwrap();
    let key =
        |name| PrivateKeyDer::from_pem_file(cluster.path(&format!("certs/{name}.key"))).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca")).unwrap();
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let config =
        config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let config = match holder {
        Some(name) => config.with_client_auth_cert(vec![certificate(name)], key(name)).unwrap(),
        None => config.with_no_client_auth(),
    };
    let handshake = TlsConnector::from(Arc::new(config))
        .connect(host.try_into().unwrap(), TcpStream::connect(address).await.unwrap());
    handshake.await.map_err(|error| error.to_string())
}
