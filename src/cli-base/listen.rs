//! The `[HOST]:PORT` at which a command serves its metrics.

use anyhow::Context as _;
use tokio::net::TcpListener;

pub fn parse_listen(text: &str) -> Result<String, String> {
    let port = text.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    port.map(|_| text.to_owned()).ok_or_else(|| "[HOST]:PORT is expected, as in :9308".to_owned())
}

/// Listens at `HOST:PORT`, or at all addresses of `:PORT`.
pub async fn listen(address: &str) -> anyhow::Result<TcpListener> {
    let bound = match address.strip_prefix(':') {
        None => TcpListener::bind(address).await,
        Some(port) => match TcpListener::bind(format!("[::]:{port}")).await {
            // A machine may have no IPv6.
            Err(error) if error.kind() != std::io::ErrorKind::AddrInUse => {
                TcpListener::bind(format!("0.0.0.0:{port}")).await
            }
            bound => bound,
        },
    };
    bound.with_context(|| format!("cannot listen on {address}"))
}
