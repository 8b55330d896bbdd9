//! A blocking connection to one broker, for the load generators. It sends pre-encoded frames and reads into reused
//! buffers. Setup requests use the normal codec ([`Wire::call`]).

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read, Write};
use std::net::ToSocketAddrs;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, anyhow, bail};
use bytes::Bytes;
use klamm_cli_base::args::UNRESPONSIVE_TIMEOUT_MIN;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{Address, BlockingTlsStream, BrokerError, ClientOptions, Entered, Entry, Login};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::{Decoder, EncodedPiece, Request, Str, decode_whole, frame};
use klamm_types::{Clock, Collect as _, SystemClock, print_duration};
use nix::poll::{PollFd, PollFlags, PollTimeout};
use socket2::{Domain, SockAddr, Socket, Type};

/// Generous, because the user chooses the fetch size.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

const CLIENT_ID: Str = Str::from_static("klamm-bench");

/// A run fails if a response takes longer than this.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
enum Transport {
    Plain(Socket),
    Tls(Box<BlockingTlsStream<Socket>>),
}

impl Transport {
    fn socket(&self) -> &Socket {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.socket(),
        }
    }
}

impl Read for Transport {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(into),
            Self::Tls(stream) => stream.read(into),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct WireOptions {
    pub client: ClientOptions,
    /// Added to the error if an address cannot be reached.
    pub advice: Option<String>,
    /// The cluster that every address must lead to.
    pub cluster_id: Option<String>,
}

impl WireOptions {
    fn advised(&self, problem: String) -> Error {
        match &self.advice {
            Some(advice) => anyhow!("{problem}; {advice}"),
            None => Error::msg(problem),
        }
    }

    /// Explains the failure of a connection's first request.
    fn explain_silence(&self, peer: &str, error: &Error) -> Error {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        let kind = error.downcast_ref().map(io::Error::kind);
        if !matches!(kind, Some(BrokenPipe | ConnectionReset | UnexpectedEof)) {
            return self.advised(format!("{error:#}"));
        }
        let causes = self.client.connection_options().causes_of_closing();
        self.advised(format!("{peer} closed the connection before responding; {causes}"))
    }
}

/// The reason of [`Entered::Postponed`].
#[derive(Debug)]
struct Postponed(String);

impl fmt::Display for Postponed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Sleeps, with millisecond resolution.
pub fn pause(time: Duration) {
    let milliseconds = PollTimeout::try_from(time).unwrap_or(PollTimeout::ZERO);
    // The only possible failure is an early wakeup.
    let _ = nix::poll::poll(&mut [], milliseconds);
}

/// A connection and the API versions that its broker supports.
#[derive(Debug)]
pub struct Wire {
    transport: Transport,
    peer: String,
    versions: BTreeMap<i16, (i16, i16)>,
    next_correlation_id: i32,
}

impl Wire {
    /// Connects within `timeout`, negotiates API versions and authenticates. A login that is refused for a passing reason is
    /// repeated for as long.
    pub fn connect(address: &Address, options: &WireOptions, timeout: Duration) -> anyhow::Result<Self> {
        let began = Instant::now();
        loop {
            match Self::attempt(address, options, timeout) {
                Err(error) if error.is::<Postponed>() && began.elapsed() < timeout => {
                    pause(Login::pause_after_refusal());
                }
                outcome => return outcome,
            }
        }
    }

    fn attempt(address: &Address, options: &WireOptions, timeout: Duration) -> anyhow::Result<Self> {
        let ClientOptions { connect_to, tls, login, .. } = &options.client;
        let peer = connect_to.describe(address);
        let socket = connect_any(connect_to.reachable(address), timeout)
            .map_err(|error| options.advised(format!("cannot connect to a broker at {peer}: {error}")))?;
        socket.set_read_timeout(Some(timeout.max(UNRESPONSIVE_TIMEOUT_MIN)))?;
        socket.set_write_timeout(Some(RESPONSE_TIMEOUT.max(timeout)))?;
        let transport = match (tls, address) {
            (Some(tls), Address::Tcp { host, .. }) => {
                Transport::Tls(Box::new(tls.connect_blocking(host, socket)?))
            }
            _ => Transport::Plain(socket),
        };
        let mut wire = Self { transport, peer, versions: BTreeMap::new(), next_correlation_id: 0 };
        // Every broker since 0.10 supports version 0.
        let response = wire.call_version(&ApiVersionsRequest::default(), 0);
        let response = response.map_err(|error| options.explain_silence(&wire.peer, &error))?;
        BrokerError::check(response.error_code, || wire.peer.clone(), None)?;
        wire.versions = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, (api.min_version, api.max_version)))
            .collect_map();
        // A quota may delay the responses from here on.
        wire.transport.socket().set_read_timeout(Some(RESPONSE_TIMEOUT.max(timeout)))?;
        if let Some(login) = login {
            wire.authenticate(login).with_context(|| format!("authentication with {} failed", wire.peer))?;
        }
        wire.check_cluster(options)?;
        Ok(wire)
    }

    fn check_cluster(&mut self, options: &WireOptions) -> anyhow::Result<()> {
        let Some(expected) = &options.cluster_id else { return Ok(()) };
        let metadata = self.call(&MetadataRequest { topics: Some(Vec::new()), ..Default::default() })?;
        match metadata.cluster_id.as_deref() {
            Some(other) if other != expected => {
                Err(options.advised(format!("{} leads to another cluster ({other})", self.peer)))
            }
            _ => Ok(()),
        }
    }

    fn authenticate(&mut self, login: &Login) -> anyhow::Result<()> {
        let clock: Arc<dyn Clock> = SystemClock::new();
        // This thread may be one of a runtime, which cannot start another.
        let fetch = || anyhow::Ok(Runtime::new(0)?.block_on(login.credentials(&clock))?);
        let credentials = std::thread::scope(|scope| scope.spawn(fetch).join())
            .ok()
            .context("the login has panicked")??;
        let (mut entry, handshake) = Entry::begin(&credentials);
        let handshake_response = self.call_version(&handshake, Entry::HANDSHAKE_VERSION)?;
        let mut request = entry.first(&handshake_response).map_err(Error::msg)?;
        loop {
            match entry.next(self.call(&request)?).map_err(Error::msg)? {
                Entered::Not(next) => request = next,
                Entered::For(_) => return Ok(()),
                Entered::Postponed(why) => return Err(Error::msg(Postponed(why))),
            }
        }
    }

    /// The highest version of `R` up to `at_most` that both sides support.
    pub fn version<R: Request>(&self, at_most: i16) -> anyhow::Result<i16> {
        let name = R::KEY.name();
        let Some(&(min, max)) = self.versions.get(&R::KEY.key()) else {
            bail!("{} does not support {name}", self.peer);
        };
        let version = max.min(*R::VERSIONS.end()).min(at_most);
        if version < min || version < *R::VERSIONS.start() {
            bail!(
                "{} supports {name} versions {min} to {max}; klamm bench supports {} to {at_most}",
                self.peer,
                R::VERSIONS.start()
            );
        }
        Ok(version)
    }

    /// Sends a request in the highest common version and waits for the response.
    pub fn call<R: Request>(&mut self, request: &R) -> anyhow::Result<R::Response> {
        let version = self.version::<R>(i16::MAX)?;
        self.call_version(request, version)
    }

    /// Sends a request in `version` and waits for the response.
    pub fn call_version<R: Request>(&mut self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        let id = self.next_correlation_id;
        self.next_correlation_id += 1;
        let pieces = encode(request, version, id)?;
        let bytes = frame::join(&pieces)
            .with_context(|| format!("{} cannot be encoded as one buffer", R::KEY.name()))?;
        self.send(&bytes)?;
        let mut response = Vec::new();
        self.read_frame(&mut response)?;
        decode::<R>(Bytes::from(response), version, id)
    }

    pub fn send(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.transport.write_all(bytes).with_context(|| format!("sending to {}", self.peer))
    }

    /// Reads the available bytes, blocking for at least one.
    pub fn read_some(&mut self, into: &mut [u8]) -> anyhow::Result<usize> {
        match self.transport.read(into).map_err(|error| self.read_error(error))? {
            0 => bail!("{} closed the connection", self.peer),
            count => Ok(count),
        }
    }

    /// Reads one frame, without its size prefix, into the start of `into`, which never shrinks. Returns the frame's
    /// length.
    pub fn read_frame(&mut self, into: &mut impl Buffer) -> anyhow::Result<usize> {
        let mut size = [0; 4];
        self.read_exact(&mut size)?;
        let size = frame_size(size)?;
        let target = into.at_least(size);
        self.read_exact(&mut target[..size])?;
        Ok(size)
    }

    fn read_exact(&mut self, into: &mut [u8]) -> anyhow::Result<()> {
        self.transport.read_exact(into).map_err(|error| self.read_error(error))
    }

    fn read_error(&self, error: io::Error) -> Error {
        match self.transport.socket().read_timeout() {
            Ok(Some(timeout)) if error.kind() == io::ErrorKind::WouldBlock => {
                anyhow!("{} did not respond within {}", self.peer, print_duration(timeout))
            }
            _ => Error::new(error).context(format!("reading from {}", self.peer)),
        }
    }

    /// Waits at most `wait` for data. Returns whether any is available.
    pub fn wait_readable(&mut self, wait: Duration) -> anyhow::Result<bool> {
        if let Transport::Tls(stream) = &mut self.transport
            && stream.has_read_ahead()
        {
            return Ok(true);
        }
        let mut descriptors = [PollFd::new(self.descriptor(), PollFlags::POLLIN)];
        let time = nix::sys::time::TimeSpec::from_duration(wait);
        let ready = nix::poll::ppoll(&mut descriptors, Some(time), None);
        match ready {
            Ok(count) => Ok(count > 0),
            Err(nix::errno::Errno::EINTR) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn descriptor(&self) -> BorrowedFd<'_> {
        self.transport.socket().as_fd()
    }
}

/// A reusable buffer for frames.
pub trait Buffer {
    /// Grows to at least `size` bytes and returns the whole buffer.
    fn at_least(&mut self, size: usize) -> &mut [u8];
}

impl Buffer for Vec<u8> {
    fn at_least(&mut self, size: usize) -> &mut [u8] {
        if self.len() < size {
            self.resize(size, 0);
        }
        self
    }
}

impl Buffer for bytes::BytesMut {
    fn at_least(&mut self, size: usize) -> &mut [u8] {
        if self.len() < size {
            self.resize(size, 0);
        }
        self
    }
}

/// Validates a frame's size prefix before memory is allocated for it.
pub fn frame_size(bytes: [u8; 4]) -> anyhow::Result<usize> {
    match usize::try_from(i32::from_be_bytes(bytes)) {
        Ok(size) if size <= RESPONSE_BYTES_MAX => Ok(size),
        _ => bail!("invalid response size from the broker: {} bytes", i32::from_be_bytes(bytes)),
    }
}

/// Encodes a request with its size and header. Records that are supplied later become gaps.
pub fn encode<R: Request>(
    request: &R,
    version: i16,
    correlation_id: i32,
) -> anyhow::Result<Vec<EncodedPiece>> {
    Ok(frame::encode_request(correlation_id, Some(&CLIENT_ID), version, request)?)
}

/// Decodes a response without its size prefix, and checks its correlation id.
pub fn decode<R: Request>(response: Bytes, version: i16, correlation_id: i32) -> anyhow::Result<R::Response> {
    let mut decoder = Decoder::new(response);
    let header = frame::ResponseHeader::decode(&mut decoder, R::KEY, version)?;
    if header.correlation_id != correlation_id {
        bail!("unexpected correlation id {} in a response, expected {correlation_id}", header.correlation_id);
    }
    Ok(decode_whole(&mut decoder, version)?)
}

fn connect_any(address: &Address, timeout: Duration) -> anyhow::Result<Socket> {
    let candidates: Vec<SockAddr> = match address {
        Address::Unix(path) => vec![SockAddr::unix(path)?],
        Address::Tcp { host, port } => {
            (host.as_str(), *port).to_socket_addrs()?.map(SockAddr::from).collect()
        }
    };
    let mut last = None;
    for candidate in candidates {
        let socket = Socket::new(Domain::from(i32::from(candidate.family())), Type::STREAM, None)?;
        match socket.connect_timeout(&candidate, timeout) {
            Ok(()) => {
                if !candidate.is_unix() {
                    socket.set_tcp_nodelay(true)?;
                }
                return Ok(socket);
            }
            Err(error) => last = Some(error),
        }
    }
    match last {
        Some(error) => Err(error.into()),
        None => bail!("the host name does not resolve to an address"),
    }
}
