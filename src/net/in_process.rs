//! A connection to a broker in the same process. Requests are handed over in memory, which spares their records two copies
//! in the kernel. Responses take a socket, so that files can be sent, and each end sees the other close.

use std::io;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use tokio::net::UnixStream;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The pieces that are under way before the client waits.
const PIECES_MAX: usize = 64;

#[derive(Debug)]
pub struct ClientEnd {
    pub(crate) responses: UnixStream,
    pub(crate) requests: Sender<Bytes>,
}

/// It belongs to no runtime yet.
#[derive(Debug)]
pub struct BrokerEnd {
    pub(crate) responses: StdUnixStream,
    pub(crate) requests: Requests,
}

/// The bytes of the requests, in order.
#[derive(Debug)]
pub struct Requests {
    pieces: Receiver<Bytes>,
    current: Bytes,
}

pub fn connect() -> io::Result<(ClientEnd, BrokerEnd)> {
    let (ours, theirs) = UnixStream::pair()?;
    let (sender, pieces) = channel(PIECES_MAX);
    let requests = Requests { pieces, current: Bytes::new() };
    Ok((
        ClientEnd { responses: ours, requests: sender },
        BrokerEnd { responses: theirs.into_std()?, requests },
    ))
}

impl Requests {
    /// Appends at most `room` bytes to `buffer`. 0 is the end.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut BytesMut,
        room: usize,
    ) -> Poll<usize> {
        while self.current.is_empty() {
            let Some(piece) = ready!(self.pieces.poll_recv(context)) else { return Poll::Ready(0) };
            self.current = piece;
        }
        let len = room.min(self.current.len());
        buffer.extend_from_slice(&self.current[..len]);
        // An empty slice lets go of the buffer, which the client then reuses.
        self.current = self.current.slice(len..);
        Poll::Ready(len)
    }
}
