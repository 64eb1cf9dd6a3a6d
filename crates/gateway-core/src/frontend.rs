//! Serves the connections of one Redis or memcached listener, over any stream.

use std::sync::Arc;

use atoll_node::runtime::tasks::Tasks;
use atoll_node::server::config::{GatewayConfig, GatewayProtocol};
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::types::Reply;
use bytes::BytesMut;

use crate::connections::Slot;
use crate::login::{Caller, Logins};
use crate::memcached::Memcached;
use crate::pipeline::{Backend, Protocol, Stream, serve};
use crate::redis::Redis;

/// The server of one listener.
pub struct Frontend {
    protocol: GatewayProtocol,
    config: Arc<GatewayConfig>,
    backend: Arc<Backend>,
}

impl Frontend {
    /// The server of `protocol`, which is Redis or memcached. Its connections close when `tasks` stop.
    pub fn new(
        protocol: GatewayProtocol,
        config: Arc<GatewayConfig>,
        host: GatewayHost,
        meter: Arc<GatewayMeter>,
        tasks: Tasks,
    ) -> Self {
        let anonymous = match protocol {
            GatewayProtocol::Memcached => config.memcached_client.clone(),
            _ => config.redis_client.clone(),
        };
        let backend = Arc::new(Backend::new(protocol, host, meter, tasks, anonymous));
        Self { protocol, config, backend }
    }

    /// Its logins.
    pub fn logins(&self) -> &Logins {
        &self.backend.logins
    }

    /// The bytes of `error` on a connection that has sent no command.
    pub fn encode_error(&self, error: &Reply) -> BytesMut {
        let mut output = BytesMut::new();
        match self.protocol {
            GatewayProtocol::Memcached => {
                Memcached::encode(&self.memcached().error_format(), error, &mut output);
            }
            _ => Redis::encode(&self.redis().error_format(), error, &mut output),
        }
        output
    }

    /// Serves a connection until it ends or is evicted. Returns whether everything was answered.
    pub async fn serve(&self, stream: &mut dyn Stream, caller: Caller, slot: &Arc<Slot>) -> bool {
        let backend = &self.backend;
        match self.protocol {
            GatewayProtocol::Memcached => {
                serve(backend, self.memcached(), stream, caller, slot).await
            }
            _ => serve(backend, self.redis(), stream, caller, slot).await,
        }
    }

    fn redis(&self) -> Redis {
        Redis::new(self.config.clone())
    }

    fn memcached(&self) -> Memcached {
        Memcached::new(self.config.memcached_database)
    }
}
