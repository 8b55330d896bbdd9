//! Outgoing connections to a broker or controller, over TCP, TLS or a Unix socket.
//!
//! Requests are pipelined, responses arrive in request order, and a declared frame size alone allocates nothing. Every
//! call ends with a response or a [`ConnectionError`]. A broken connection stays broken; its owner opens a new one.

mod address;
mod connect_to;
mod connection;
mod error;
mod expected;
mod frames;
mod login;
mod options;
mod stream;
mod token;
mod traffic;
mod versions;

pub use address::{Address, InvalidAddress};
pub use connect_to::ConnectTo;
pub use connection::{Connection, Pending, PendingFrame, Written};
pub use error::ConnectionError;
pub use expected::{ExpectedNode, api_versions_request};
pub use login::{Entered, Entry};
pub use options::{ConnectionOptions, Login};
pub use stream::{Dial, Dialed, RequestFilter, Target, probe_port};
pub use token::{TokenEndpoint, TokenError, TokenOrigin, TokenSource};
pub use traffic::Traffic;
pub use versions::ApiVersions;
