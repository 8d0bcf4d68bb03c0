//! Opens the node's ports, and keeps their addresses stable across restarts within a process.

use std::net::{Ipv4Addr, SocketAddr};

use kvorum_config::Config;
use kvorum_frontend::PortSettings;
use tokio::net::TcpListener;

use crate::wiring::server::ServerError;

pub(crate) struct Ports {
    pub(crate) client: Port,
    /// A second socket of the client port.
    pub(crate) loopback: Option<TcpListener>,
    pub(crate) peer: Port,
    pub(crate) http: Port,
    /// The sockets of each protocol.
    pub(crate) protocols: Vec<Vec<TcpListener>>,
}

pub(crate) struct Port {
    pub(crate) listener: TcpListener,
    pub(crate) address: SocketAddr,
}

impl Ports {
    /// Writes the bound addresses back to the settings, so that a port chosen by the OS is reused
    /// when the node restarts within this process. `lasting_http` keeps the HTTP port open between
    /// the runs.
    pub(crate) async fn open(
        config: &mut Config,
        protocols: &mut [PortSettings],
        lasting_http: &mut Option<std::net::TcpListener>,
    ) -> Result<Self, ServerError> {
        let client = Port::open(&mut config.listen, "listen").await?;
        let peer = Port::open(&mut config.peer_listen, "peer-listen").await?;
        let http = Port::open_lasting(&mut config.http_listen, "http-listen", lasting_http).await?;
        let mut listeners = Vec::new();
        for settings in protocols {
            let mut sockets = Vec::new();
            for listen in &mut settings.listens {
                sockets.push(Port::open(&mut listen.address, listen.flag).await?.listener);
            }
            listeners.push(sockets);
        }
        Ok(Self { client, loopback: None, peer, http, protocols: listeners })
    }

    /// Opens the client port on loopback too, where `kvctl` looks by default.
    pub(crate) async fn open_loopback(&mut self) {
        let client = self.client.address;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, client.port()));
        match TcpListener::bind(address).await {
            Ok(listener) => self.loopback = Some(listener),
            Err(error) => tracing::warn!(
                "cannot listen on {address} too: {error}; give kvctl --endpoint {client}"
            ),
        }
    }
}

impl Port {
    async fn open(wanted: &mut SocketAddr, flag: &'static str) -> Result<Self, ServerError> {
        let address = *wanted;
        let rejected = |source| ServerError::Listen { address, flag, source };
        let listener = TcpListener::bind(address).await.map_err(rejected)?;
        *wanted = listener.local_addr().map_err(rejected)?;
        Ok(Self { listener, address: *wanted })
    }

    /// Opens a duplicate of the socket in `lasting`, which is bound first if there is none.
    async fn open_lasting(
        wanted: &mut SocketAddr,
        flag: &'static str,
        lasting: &mut Option<std::net::TcpListener>,
    ) -> Result<Self, ServerError> {
        let address = *wanted;
        let rejected = |source| ServerError::Listen { address, flag, source };
        let socket = match lasting.take() {
            Some(socket) => socket,
            None => Self::open(wanted, flag).await?.listener.into_std().map_err(rejected)?,
        };
        let duplicate = lasting.insert(socket).try_clone().and_then(TcpListener::from_std);
        Ok(Self { listener: duplicate.map_err(rejected)?, address: *wanted })
    }
}
