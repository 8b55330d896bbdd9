//! Kafka's frames on a blocking socket, for proxies between a command and a broker.

use std::io::{self, Read, Write};

/// The next frame, without its size.
pub fn read_frame(mut from: impl Read) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    from.read_exact(&mut size)?;
    let mut frame = vec![0; u32::from_be_bytes(size) as usize];
    from.read_exact(&mut frame)?;
    Ok(frame)
}

pub fn write_frame(mut to: impl Write, frame: &[u8]) -> io::Result<()> {
    let size = u32::try_from(frame.len()).unwrap().to_be_bytes();
    to.write_all(&[&size[..], frame].concat())
}
