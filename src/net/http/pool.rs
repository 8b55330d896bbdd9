//! Keeps HTTP connections, for many requests to a few hosts. It uses the proxies of `https_proxy`, `http_proxy` and `no_proxy`.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Response, Uri};
use hyper_util::client::proxy::matcher::Intercept;
use klamm_types::Clock;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::connection::{Connection, HttpError, prepare};
use super::proxies::{self, Proxies};
use super::url::{authority, has_tls, host, port};
use crate::tls::TlsClient;

/// S3 closes a connection after 20 idle seconds.
const IDLE_MAX: Duration = Duration::from_secs(15);
const BODY_BYTES_MAX: usize = 1 << 30;

/// Called for each connection with TLS, so that a process without any reads no certificates.
pub type TlsSource = Box<dyn Fn() -> io::Result<Arc<TlsClient>> + Send + Sync>;

pub struct HttpPool {
    tls: TlsSource,
    proxies: Proxies,
    /// By scheme and authority, each with the time of its last use.
    idle: Mutex<HashMap<String, Vec<(Connection, Duration)>>>,
    clock: Arc<dyn Clock>,
}

impl HttpPool {
    pub fn new(tls: TlsSource, clock: Arc<dyn Clock>) -> Self {
        Self { tls, proxies: Proxies::of_process(), idle: Mutex::default(), clock }
    }

    /// Sends a request with an absolute URI, and returns the response, whatever its status. Fails if no byte moves for
    /// `stall`. A request that `is_direct` uses no proxy.
    pub async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        is_direct: bool,
        stall: Duration,
    ) -> Result<Response<Bytes>, HttpError> {
        let uri = request.uri().clone();
        let proxy = self.proxies.for_uri(&uri).filter(|_| !is_direct);
        prepare(&mut request, proxy.as_ref().filter(|_| !has_tls(&uri)))?;
        let origin = format!("{}://{}", uri.scheme_str().unwrap_or_default(), authority(&uri));
        let mut connection = match self.take(&origin) {
            Some(connection) => connection,
            None => tokio::select! {
                connection = self.connect(&uri, proxy.as_ref()) => connection?,
                () = self.clock.wait(stall) => return Err(HttpError::TimedOut(stall)),
            },
        };
        let has_moved = Arc::clone(&connection.has_moved);
        let exchange = async {
            connection.sender.ready().await?;
            connection.exchange(request, BODY_BYTES_MAX).await
        };
        let response = tokio::select! {
            response = exchange => response?,
            () = self.stalled(&has_moved, stall) => return Err(HttpError::TimedOut(stall)),
        };
        self.idle.lock().entry(origin).or_default().push((connection, self.clock.elapsed()));
        Ok(response.map(Bytes::from))
    }

    fn take(&self, origin: &str) -> Option<Connection> {
        let now = self.clock.elapsed();
        let mut idle = self.idle.lock();
        let kept = idle.get_mut(origin)?;
        kept.retain(|(connection, since)| {
            !connection.sender.is_closed() && now.saturating_sub(*since) < IDLE_MAX
        });
        kept.pop().map(|(connection, _)| connection)
    }

    async fn stalled(&self, has_moved: &AtomicBool, stall: Duration) {
        const LOOKS: u32 = 10;
        let mut quiet = 0;
        while quiet < LOOKS {
            self.clock.wait(stall / LOOKS).await;
            quiet = if has_moved.swap(false, Ordering::Relaxed) { 0 } else { quiet + 1 };
        }
    }

    async fn connect(&self, uri: &Uri, proxy: Option<&Intercept>) -> Result<Connection, HttpError> {
        let tcp = match proxy {
            Some(proxy) => proxies::connect(proxy, uri).await?,
            None => TcpStream::connect((host(uri), port(uri))).await?,
        };
        let tls = has_tls(uri).then(&self.tls).transpose()?;
        Connection::over(tcp, host(uri), tls.as_ref()).await
    }
}
