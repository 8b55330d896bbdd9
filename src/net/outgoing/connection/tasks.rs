//! The two tasks that own the halves of a connection's socket.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use klamm_protocol::EncodedPiece;
use tokio::sync::mpsc;

use super::{Outgoing, Shared, insecure};
use crate::outgoing::error::ConnectionError;
use crate::outgoing::frames::{FrameError, READ_STEP_BYTES, WRITE_SLICES_MAX, read_frame, write_all};
use crate::outgoing::stream::{ReadHalf, WriteHalf};

const SIZE_BYTES: usize = 4;

/// Reads frames until the socket or the last owner ends.
pub(super) async fn read_responses(shared: Weak<Shared>, mut socket: ReadHalf) {
    let Some(limit) = shared.upgrade().map(|shared| shared.options.receive_bytes_max) else { return };
    let mut buffer = BytesMut::with_capacity(READ_STEP_BYTES);
    let mut last_bytes = 0;
    let on_progress = || {
        if let Some(shared) = shared.upgrade() {
            shared.queue.lock().progress_at = shared.options.clock.elapsed();
        }
    };
    loop {
        let frame = read_frame(&mut socket, &mut buffer, last_bytes, limit, &on_progress).await;
        last_bytes = frame.as_ref().map_or(0, Bytes::len);
        let Some(shared) = shared.upgrade() else { return };
        if let (Some(traffic), Ok(frame)) = (&shared.options.traffic, &frame) {
            traffic.received(SIZE_BYTES + frame.len());
        }
        let outcome = match frame {
            Ok(frame) => shared.deliver(frame),
            Err(FrameError::Size(size)) => {
                Err(ConnectionError::FrameSize { peer: Arc::clone(&shared.peer), size, max: limit })
            }
            Err(FrameError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Err(insecure(&shared.peer, &error))
            }
            Err(FrameError::Io(error)) => Err(shared.disconnected(&error.to_string())),
        };
        if let Err(error) = outcome {
            shared.break_with(&error);
            return;
        }
    }
}

/// Writes queued requests until the queue or the socket ends.
pub(super) async fn write_requests(
    shared: Weak<Shared>,
    mut socket: WriteHalf,
    mut queued: mpsc::UnboundedReceiver<Outgoing>,
) {
    let mut batch: Vec<Outgoing> = Vec::new();
    while queued.recv_many(&mut batch, WRITE_SLICES_MAX).await > 0 {
        let pieces = batch.iter_mut().flat_map(|request| request.pieces.drain(..));
        let mut pieces: VecDeque<Bytes> = pieces
            .filter_map(|piece| match piece {
                EncodedPiece::Bytes(bytes) => Some(bytes),
                // Requests carry their records inline; only a broker's response has gaps.
                EncodedPiece::Gap { .. } => None,
            })
            .collect();
        if let Some(traffic) = shared.upgrade().and_then(|shared| shared.options.traffic.clone()) {
            traffic.sent(batch.len(), pieces.iter().map(Bytes::len).sum());
        }
        if let Err(error) = write_all(&mut socket, &mut pieces).await {
            if let Some(shared) = shared.upgrade() {
                shared.break_with(&shared.disconnected(&error.to_string()));
            }
            return;
        }
        for written in batch.drain(..).filter_map(|request| request.written) {
            let _ = written.send(());
        }
    }
}
