//! Decodes gzip and zstd input on a thread of its own, which writes to a pipe that the input loop reads.

use std::fs::File;
use std::io::{self, BufRead, BufReader, PipeReader, Read, Write};
use std::os::fd::AsFd as _;
use std::thread::{self, JoinHandle};

use flate2::bufread::GzDecoder;
use indicatif::ProgressBar;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use thiserror::Error;

use super::encoding::HEAD_BYTES;
use super::rotation;
use super::signatures::{Compressed, GZIP, ZIP};

const BUFFER_BYTES: usize = 128 << 10;
/// The default limit of Linux for unprivileged processes.
const PIPE_BYTES: i32 = 1 << 20;

/// What to do with an input that is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfCompressed {
    /// Or refuse it, if it is neither gzip nor zstd.
    Decompress,
    /// Keep the bytes, which is an error if they are split.
    KeepWhole,
    Keep,
}

/// Intact data that only another program can decode.
#[derive(Debug, Error)]
#[error("{why}; {remedy}")]
pub(crate) struct Unsupported {
    pub(crate) why: String,
    remedy: String,
}

impl Unsupported {
    pub(crate) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// The thread that decodes one input.
pub(crate) struct Decompression(JoinHandle<io::Result<()>>);

impl Decompression {
    /// `head` has already been read from `file`. `bar` counts the further bytes. A format that cannot be decoded fails
    /// like damage at the first byte; `path` is for that message.
    pub(crate) fn start(
        format: Compressed,
        path: Option<&str>,
        head: Vec<u8>,
        file: File,
        bar: ProgressBar,
    ) -> io::Result<(Self, PipeReader)> {
        let (read, mut write) = io::pipe()?;
        // A smaller pipe only costs more thread switches.
        let _ = fcntl(&write, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES));
        let checked = check_format(format, path);
        let decode = move || {
            checked?;
            decode(format, head.as_slice().chain(bar.wrap_read(Blocking(file))), &mut write)
        };
        Ok((Self(thread::Builder::new().name("decompress".to_owned()).spawn(decode)?), read))
    }

    /// Whether the input was intact. Call it once the pipe has ended.
    pub(crate) fn finish(self) -> io::Result<()> {
        self.0.join().unwrap_or_else(|_| Err(io::Error::other("the decompression has panicked")))
    }
}

/// Fails for a format that cannot be decoded. `file` is the path of the input, unless that is a stream.
pub(crate) fn check_format(format: Compressed, file: Option<&str>) -> io::Result<()> {
    if format.is_readable() {
        return Ok(());
    }
    let workbook = if format == ZIP { "save a workbook as CSV, and otherwise " } else { "" };
    Err(io::Error::other(Unsupported {
        why: format!("it is compressed with {}, and klamm reads only gzip and zstd", format.name),
        remedy: format!("{workbook}use: {}", format.pipeline(file)),
    }))
}

/// Fails for a file with a compressed name that has zeros in place of its signature. The rest is no text.
pub(crate) fn check_zeros(name: &str, head: &[u8]) -> io::Result<()> {
    if rotation::is_compressed(name) && head.starts_with(&[0, 0]) {
        return Err(io::Error::other(
            "it has the name of a compressed file, but begins with zeros, as after a crash; restore it from a backup",
        ));
    }
    Ok(())
}

/// Fails if `head`, the start of what has been decompressed, is compressed again.
pub(crate) fn reject_nested(name: &str, head: &[u8]) -> anyhow::Result<()> {
    anyhow::ensure!(
        Compressed::of(head).is_none(),
        "{name} is compressed twice and was not sent; pipe it through zcat or zstdcat into 'klamm produce'"
    );
    Ok(())
}

/// The first bytes of the content of `input`, as far as they can be decoded.
pub(crate) fn decode_head(format: Compressed, input: impl Read) -> Vec<u8> {
    let mut head = vec![0; HEAD_BYTES];
    let mut room = &mut head[..];
    // The decoding fails once the head is full. The pass that sends the input reports any damage.
    let _ = decode(format, input, &mut room);
    let length = HEAD_BYTES - room.len();
    head.truncate(length);
    head
}

fn decode(format: Compressed, input: impl Read, output: &mut impl Write) -> io::Result<()> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut copy = |from: &mut dyn Read| loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            count => output.write_all(&buffer[..count])?,
        }
    };
    let decoded = match format {
        GZIP => gzip_members(&mut input, copy),
        _ => zstd::Decoder::with_buffer(input).and_then(|mut frames| copy(&mut frames)),
    };
    decoded.map_err(|error| match error.kind() {
        _ if error.raw_os_error().is_some() => error,
        kind @ io::ErrorKind::UnexpectedEof => {
            io::Error::new(kind, format!("the {} data is truncated", format.name))
        }
        _ if error.to_string().contains("too much memory") => io::Error::other(Unsupported {
            why: "the zstd data needs a window of more than 128MiB".to_owned(),
            remedy: "use 'zstdcat --long=31 FILE | klamm produce …'".to_owned(),
        }),
        _ => io::Error::other(format!("cannot decompress the {} data: {error}", format.name)),
    })
}

/// Decodes concatenated members. Like gzip, ignores zeros that pad the input to a block size.
fn gzip_members(
    input: &mut impl BufRead,
    mut copy: impl FnMut(&mut dyn Read) -> io::Result<()>,
) -> io::Result<()> {
    loop {
        match input.fill_buf()? {
            [] => return Ok(()),
            [0, ..] => input.consume(1),
            [0x1f, ..] => copy(&mut GzDecoder::new(&mut *input))?,
            _ => {
                return Err(io::Error::other(
                    "other data follows it; name each file instead of joining them",
                ));
            }
        }
    }
}

/// Waits for input even if the inherited descriptor is in non-blocking mode.
struct Blocking(File);

impl Read for Blocking {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(buffer) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
                outcome => return outcome,
            }
            match poll(&mut [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    fn zstd(text: &[u8]) -> Vec<u8> {
        zstd::encode_all(text, 3).unwrap()
    }

    fn decoded(input: &[u8]) -> Result<String, String> {
        let (read, mut write) = io::pipe().unwrap();
        decode(Compressed::of(input).unwrap(), input, &mut write).map_err(|error| error.to_string())?;
        drop(write);
        Ok(io::read_to_string(read).unwrap())
    }

    #[test]
    fn members_and_frames_are_joined() {
        let skippable = b"\x50\x2a\x4d\x18\x02\0\0\0..".to_vec();
        for parts in [
            [gzip(b"a\nb"), gzip(b""), gzip(b"c\n")],
            [gzip(b"a\n"), gzip(b"bc\n"), vec![0; 512]],
            [zstd(b"a\nb"), zstd(b""), zstd(b"c\n")],
            [skippable.clone(), zstd(b"a\nbc\n"), skippable],
        ] {
            assert_eq!(decoded(&parts.concat()).as_deref(), Ok("a\nbc\n"));
        }
    }

    #[test]
    fn input_that_is_truncated_anywhere_after_its_signature_is_an_error() {
        for (member, signature) in [(gzip(b"one\ntwo\n"), 2), (zstd(b"one\ntwo\n"), 4)] {
            let both = member.repeat(2);
            for length in (signature..both.len()).filter(|length| *length != member.len()) {
                assert!(decoded(&both[..length]).unwrap_err().contains("truncated"), "{length}");
            }
        }
    }

    #[test]
    fn damage_trailing_text_and_huge_windows_are_errors() {
        let mut damaged = gzip(b"one\n");
        let checksum_at = damaged.len() - 8;
        damaged[checksum_at] ^= 1;
        assert!(decoded(&damaged).unwrap_err().contains("checksum"));
        for member in [gzip(b"one\n"), zstd(b"one\n")] {
            assert!(decoded(&[&member[..], b"a line that was appended\n"].concat()).is_err());
        }
        assert!(decoded(b"\x28\xb5\x2f\xfd\0\xa0\0\0\0").unwrap_err().contains("--long"));
    }
}
