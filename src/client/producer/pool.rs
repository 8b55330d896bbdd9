//! A pool of batch buffers and builders.
//!
//! A batch's bytes are shared by the queue, which may retry them, and the socket that is writing them. A buffer returns
//! to the pool only when its last `Bytes` reference is dropped, so it never changes during a write.

use std::sync::Arc;

use bytes::Bytes;
use klamm_record::{BatchBuilder, Compression};
use parking_lot::Mutex;

/// The maximum number of pooled buffers.
const KEPT_MAX: usize = 64;
/// A larger buffer is freed instead of pooled.
const KEPT_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default, Clone)]
pub(super) struct Pool {
    buffers: Arc<Mutex<Vec<Vec<u8>>>>,
    #[allow(clippy::vec_box, reason = "builders are moved between threads in their boxes")]
    builders: Arc<Mutex<Vec<Box<BatchBuilder>>>>,
}

impl Pool {
    pub(super) fn take(&self) -> Vec<u8> {
        self.buffers.lock().pop().unwrap_or_default()
    }

    /// Wraps `buffer` so that it returns to the pool when the last reference is dropped.
    pub(super) fn share(&self, buffer: Vec<u8>) -> Bytes {
        Bytes::from_owner(Pooled { buffer, pool: self.clone() })
    }

    /// An empty builder without a codec.
    pub(super) fn builder(&self) -> Box<BatchBuilder> {
        let used = self.builders.lock().pop();
        used.unwrap_or_else(|| Box::new(BatchBuilder::new(Compression::NONE)))
    }

    pub(super) fn put_builder(&self, builder: Box<BatchBuilder>) {
        let mut builders = self.builders.lock();
        if builders.len() < KEPT_MAX {
            builders.push(builder);
        }
    }

    fn put(&self, mut buffer: Vec<u8>) {
        buffer.clear();
        let mut buffers = self.buffers.lock();
        if buffers.len() < KEPT_MAX && buffer.capacity() <= KEPT_BYTES_MAX {
            buffers.push(buffer);
        }
    }
}

struct Pooled {
    buffer: Vec<u8>,
    pool: Pool,
}

impl AsRef<[u8]> for Pooled {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        self.pool.put(std::mem::take(&mut self.buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cve_2026_35554_kafka_19012_a_buffer_is_reused_only_after_the_last_view_is_gone() {
        let pool = Pool::default();
        let mut buffer = pool.take();
        buffer.extend_from_slice(b"batch of topic a");
        let for_the_queue = pool.share(buffer);
        let for_the_socket = for_the_queue.slice(9..);
        drop(for_the_queue);
        let mut other = pool.take();
        other.extend_from_slice(b"batch of topic b");
        assert_eq!(&for_the_socket[..], b"topic a");
        let address = for_the_socket.as_ptr() as usize - 9;
        drop(for_the_socket);
        let reused = pool.take();
        assert_eq!((reused.as_ptr() as usize, reused.len()), (address, 0));
    }
}
