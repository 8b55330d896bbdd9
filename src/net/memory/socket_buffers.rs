//! Keeps the kernel's socket buffers within their share of the memory, since a cgroup of version 2 is charged for them.
//!
//! TCP cannot take back a window that it has offered, and offers one before the connection is accepted. So the size is set on
//! the listener, whose connections inherit it and keep it. It is inversely proportional to the number of open connections, so
//! the sum grows only with the logarithm of that number until the size is at its minimum.

use klamm_config::MemoryLimit;
use socket2::SockRef;
use tokio::net::TcpListener;
use tracing::warn;

use crate::Limits;

const BYTES_MIN: usize = 8 << 10;
/// While there is this much for a connection, the kernel sizes its buffers.
const AUTOMATIC_BYTES: usize = 2 << 20;
/// The first connection gets the size that it would get as the next after so many.
const CONNECTIONS_MIN: usize = 16;

/// The size of each buffer of a connection that is opened beside so many others.
pub(crate) fn buffer_bytes(limit: MemoryLimit, connections: usize) -> usize {
    let Some(share) = limit.socket_buffer_bytes() else { return AUTOMATIC_BYTES };
    let bytes = (share / 4 / (connections + CONNECTIONS_MIN)).clamp(BYTES_MIN, AUTOMATIC_BYTES);
    // A power of two changes rarely.
    1 << bytes.ilog2()
}

/// The size that a listener passes on.
#[derive(Debug)]
pub(crate) struct ListenerBuffers(usize);

impl ListenerBuffers {
    pub(crate) const AUTOMATIC: Self = Self(AUTOMATIC_BYTES);

    /// Leaves out a direction whose size is configured.
    pub(crate) fn resize(&mut self, listener: &TcpListener, bytes: usize, limits: &Limits) {
        if bytes == self.0 {
            return;
        }
        self.0 = bytes;
        if let Err(error) = set(&SockRef::from(listener), bytes, limits) {
            warn!("cannot limit the socket buffers to {bytes} bytes: {error}");
        }
    }
}

fn set(socket: &SockRef<'_>, bytes: usize, limits: &Limits) -> std::io::Result<()> {
    if limits.receive_buffer_bytes.is_none() {
        // The kernel doubles it for its own bookkeeping.
        socket.set_recv_buffer_size(bytes / 2)?;
    }
    if limits.send_buffer_bytes.is_none() {
        // Unlike a small send buffer, a limit on the unsent bytes does not slow a distant reader.
        socket.set_tcp_notsent_lowat(bytes as u32)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use klamm_config::MemorySource;

    use super::*;

    #[test]
    fn the_buffers_of_2000_connections_fit_their_share_of_256_mib() {
        let limit = MemoryLimit::new(256 << 20, MemorySource::Cgroup);
        let total: usize = (0..2_000).map(|open| buffer_bytes(limit, open)).sum();
        assert!(Some(total) <= limit.socket_buffer_bytes(), "{total}");
        assert_eq!(buffer_bytes(MemoryLimit::new(256 << 20, MemorySource::Machine), 2_000), AUTOMATIC_BYTES);
    }
}
