//! Reads input in large blocks, and detects when it is idle so that buffered records can be sent.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek as _};
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use encoding_rs::{Decoder, Encoding, UTF_8};
use indicatif::ProgressBar;
use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::text_file::NOT_UTF8;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::termios::{LocalFlags, tcgetattr};

use super::decompress::{Decompression, decode_head};
use super::encoding::HEAD_BYTES;
use super::signatures::Compressed;
use super::waker::Waker;

/// The initial buffer size.
const BLOCK_BYTES: usize = 256 << 10;
/// The size of the buffer, and of a pipe, once reads have filled them. Linux allows no larger pipe by default.
const BULK_BYTES: usize = 1 << 20;
const PIPE_BYTES_DEFAULT: usize = 64 << 10;
/// A program that writes so much at once buffers its output. If it goes on within [`BUFFERED_WAIT_MS`], it has not paused.
const BUFFERED_BYTES_MIN: usize = 4 << 10;
const BUFFERED_WAIT_MS: u8 = 1;
/// Linux discards the rest of a longer line, except for its newline, while a terminal is in canonical mode.
pub(crate) const TERMINAL_LINE_BYTES_MAX: usize = 4095;
const STDIN: &str = "stdin";

/// A file, or standard input.
pub(crate) struct Source {
    /// The name used in messages.
    pub(crate) name: String,
    file: File,
    pub(crate) is_terminal: bool,
    /// The length of the line that was read last, if the terminal may have cut it.
    pub(crate) cut_line_bytes: Option<usize>,
    /// A pipe or a socket.
    pub(crate) is_pipe: bool,
    /// Known only for a regular file.
    pub(crate) size: Option<u64>,
    /// The modification time of a regular file when it was opened.
    opened_modified_ms: Option<i64>,
    /// The format that is being decoded.
    pub(crate) compression: Option<Compressed>,
    /// Writes to `file`, until that has ended.
    decompression: Option<Decompression>,
    utf16: Option<Decoder>,
    /// How much more may be read.
    remaining: u64,
    last_read_bytes: usize,
    has_grown_pipe: bool,
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    is_at_end: bool,
}

impl Source {
    /// Opens a file, or standard input for `-`.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let is_stdin = path == Path::new("-");
        let name = if is_stdin { STDIN.to_owned() } else { path.display().to_string() };
        let file = if is_stdin {
            File::from(io::stdin().as_fd().try_clone_to_owned().context(STDIN)?)
        } else {
            File::open(path).with_context(|| name.clone())?
        };
        Self::of_file(name, file)
    }

    /// A second reader of a regular file, from the same position.
    pub(crate) fn reopen(&self) -> Option<Self> {
        self.size?;
        let mut file = File::open(format!("/proc/self/fd/{}", self.file.as_raw_fd())).ok()?;
        file.seek(io::SeekFrom::Start((&self.file).stream_position().ok()?)).ok()?;
        Self::of_file(self.name.clone(), file).ok()
    }

    pub(crate) fn is_file(&self, path: &Path) -> bool {
        let identity = |metadata: io::Result<std::fs::Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
        identity(self.file.metadata()) == identity(path.metadata())
    }

    pub(crate) fn of_file(name: String, file: File) -> anyhow::Result<Self> {
        let metadata = file.metadata().with_context(|| name.clone())?;
        anyhow::ensure!(!metadata.is_dir(), "{name} is a directory; name the files in it");
        Ok(Self {
            is_terminal: file.is_terminal(),
            cut_line_bytes: None,
            is_pipe: metadata.file_type().is_fifo() || metadata.file_type().is_socket(),
            size: metadata.is_file().then_some(metadata.len()),
            opened_modified_ms: modified_ms(&metadata),
            name,
            file,
            compression: None,
            decompression: None,
            utf16: None,
            remaining: u64::MAX,
            last_read_bytes: 0,
            has_grown_pipe: false,
            buffer: vec![0; BLOCK_BYTES],
            start: 0,
            end: 0,
            is_at_end: false,
        })
    }

    pub(crate) fn is_decompressed(&self) -> bool {
        self.compression.is_some()
    }

    /// The path under which another program can read the input again.
    pub(crate) fn path(&self) -> Option<&str> {
        (self.size.is_some() && self.name != STDIN).then_some(self.name.as_str())
    }

    /// Makes the input's content be read if it is compressed. Except for a regular file, its first bytes must be in the
    /// buffer. `bar` then counts the compressed bytes.
    pub(crate) fn decompress(&mut self, bar: ProgressBar) -> io::Result<()> {
        let (head, _) = self.bytes();
        let format = if head.is_empty() { Compressed::of(&self.peek()?) } else { Compressed::of(head) };
        let Some(format) = format else { return Ok(()) };
        let (decompression, pipe) =
            Decompression::start(format, self.path(), head.to_vec(), self.file.try_clone()?, bar)?;
        self.start = self.end;
        self.is_at_end = false;
        self.file = OwnedFd::from(pipe).into();
        self.decompression = Some(decompression);
        self.compression = Some(format);
        self.size = None;
        Ok(())
    }

    /// Consumes a byte-order mark. After that of UTF-16, the unconsumed bytes and all later ones are decoded.
    pub(crate) fn follow_mark(&mut self) -> io::Result<()> {
        let Some((encoding, length)) = Encoding::for_bom(self.bytes().0) else { return Ok(()) };
        self.consume(length);
        self.utf16 = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
        self.decode_from(self.start)
    }

    fn decode_from(&mut self, start: usize) -> io::Result<()> {
        let Some(decoder) = &mut self.utf16 else { return Ok(()) };
        let bytes = &self.buffer[start..self.end];
        let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len()).unwrap_or_default());
        let (_, _, is_invalid) = decoder.decode_to_string(bytes, &mut text, self.is_at_end);
        if self.is_at_end {
            // It must not be used again.
            self.utf16 = None;
        }
        if is_invalid {
            return Err(io::Error::other(format!("the input {NOT_UTF8}")));
        }
        self.end = start + text.len();
        self.buffer.resize(self.buffer.len().max(self.end), 0);
        self.buffer[start..self.end].copy_from_slice(text.as_bytes());
        Ok(())
    }

    /// The first bytes of a regular file, without consuming them. Empty for other inputs.
    pub(crate) fn peek(&self) -> io::Result<Vec<u8>> {
        if self.size.is_none() {
            return Ok(Vec::new());
        }
        let mut head = vec![0; HEAD_BYTES];
        let position = (&self.file).stream_position()?;
        let count = self.file.read_at(&mut head, position)?;
        head.truncate(count);
        Ok(head)
    }

    /// Like [`Self::peek`], for the content of a file that is compressed in `format`.
    pub(crate) fn peek_decoded(&self, format: Compressed) -> Vec<u8> {
        self.reopen().map(|again| decode_head(format, again.file)).unwrap_or_default()
    }

    /// When a regular file was last written, in milliseconds since 1970.
    pub(crate) fn modified_ms(&self) -> Option<i64> {
        // A plain file may grow while it is read.
        if self.size.is_some() { modified_ms(&self.file.metadata().ok()?) } else { self.opened_modified_ms }
    }

    /// Whether the buffer may contain a complete record. Its first `searched` bytes contain none, so only the rest is
    /// searched for `terminator`. This keeps the cost of a long record linear.
    pub(crate) fn may_have_record(&self, searched: usize, terminator: Option<&[u8]>) -> bool {
        let (bytes, is_last) = self.bytes();
        let Some(terminator) = terminator.filter(|_| !is_last && searched >= BLOCK_BYTES) else {
            return true;
        };
        memchr::memmem::find(&bytes[searched.saturating_sub(terminator.len())..], terminator).is_some()
    }

    /// Makes the input end after `length` more bytes.
    pub(crate) fn limit(&mut self, length: u64) {
        self.remaining = length;
    }

    /// Leaves the rest unread.
    pub(crate) fn abandon(&mut self) {
        self.start = self.end;
        self.is_at_end = true;
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_at_end && self.start == self.end
    }

    /// The unconsumed bytes, and whether the input ends after them.
    pub(crate) fn bytes(&self) -> (&[u8], bool) {
        (&self.buffer[self.start..self.end], self.is_at_end)
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
    }

    /// Whether more can be read, or the input has ended, without a pause of its writer.
    pub(crate) fn is_ready(&self) -> bool {
        let wait_ms = if self.last_read_bytes >= BUFFERED_BYTES_MIN { BUFFERED_WAIT_MS } else { 0 };
        poll(&mut [PollFd::new(self.file.as_fd(), PollFlags::POLLIN)], wait_ms).is_ok_and(|count| count > 0)
    }

    /// Whether a wait for it is one for a program or a person. A compressed file is all there, however slowly it is decompressed.
    pub(crate) fn is_live(&self) -> bool {
        self.is_pipe || !self.is_decompressed()
    }

    /// Waits until the input is readable, the waker fires or `timeout` expires. A regular file is always readable.
    pub(crate) fn wait(&self, waker: &Waker, timeout: Option<Duration>) -> io::Result<Wake> {
        let timeout = timeout.map_or(PollTimeout::NONE, |timeout| {
            PollTimeout::try_from(timeout.as_micros().div_ceil(1_000)).unwrap_or(PollTimeout::MAX)
        });
        let events = PollFlags::POLLIN;
        let mut fds = [PollFd::new(self.file.as_fd(), events), PollFd::new(waker.as_fd(), events)];
        match poll(&mut fds, timeout) {
            // The signal handler triggers the waker next.
            Ok(0) | Err(Errno::EINTR) => Ok(Wake::Nothing),
            Ok(_) if fds[0].any() == Some(true) => Ok(Wake::Input),
            Ok(_) => {
                waker.reset()?;
                Ok(Wake::Waker)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// `None` for an input that can be read again. Call it before [`Self::decompress`], which replaces the input by a pipe.
    pub(crate) fn stream(&self) -> io::Result<Option<Stream>> {
        if !self.is_pipe && !self.is_terminal {
            return Ok(None);
        }
        Ok(Some(Stream(self.file.try_clone()?)))
    }

    /// Whether the writer of a pipe has closed it, so that only what the pipe holds is left.
    pub(crate) fn is_closed(&self) -> bool {
        self.closes_within(0)
    }

    pub(crate) fn closes_within(&self, wait_ms: u16) -> bool {
        closes_within(&self.file, wait_ms)
    }

    /// Reads more input, growing the buffer up to `limit` bytes. Returns false if the buffer is full at the limit.
    pub(crate) fn fill(&mut self, limit: usize) -> io::Result<bool> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        self.grow_for_bulk(limit);
        // A terminal's line must come in one read, to show its length.
        let room_min = if self.is_terminal { TERMINAL_LINE_BYTES_MAX + 1 } else { 1 };
        if self.end + room_min > self.buffer.len() {
            if self.buffer.len() >= limit {
                return Ok(false);
            }
            let larger = (self.buffer.len() * 2).min(limit.max(BLOCK_BYTES));
            self.buffer.resize(larger.max(self.end + room_min), 0);
        }
        let count = loop {
            match (&self.file).take(self.remaining).read(&mut self.buffer[self.end..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // An inherited terminal or socket can be in non-blocking mode.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
                outcome => break outcome?,
            }
        };
        // After damage the input does not end, so that the start of a cut record is not taken for a whole one.
        if let Some(decompression) = self.decompression.take_if(|_| count == 0) {
            decompression.finish()?;
        }
        self.remaining -= count as u64;
        self.last_read_bytes = count;
        self.end += count;
        self.is_at_end = count == 0;
        self.cut_line_bytes = self.is_cut(&self.buffer[self.end - count..self.end]).then_some(count);
        self.decode_from(self.end - count)?;
        Ok(true)
    }

    /// Fewer and larger reads save switches between threads and processes. Slow input keeps its small pipe, because a user's pipes
    /// have a common limit.
    fn grow_for_bulk(&mut self, limit: usize) {
        if self.last_read_bytes > BLOCK_BYTES / 2 && self.buffer.len() < BULK_BYTES.min(limit) {
            self.buffer.resize(BULK_BYTES.min(limit), 0);
        }
        if self.is_pipe && !self.has_grown_pipe && self.last_read_bytes > PIPE_BYTES_DEFAULT / 2 {
            self.has_grown_pipe = true;
            // It fails for a socket, and at that limit.
            let _ = fcntl(&self.file, FcntlArg::F_SETPIPE_SZ(BULK_BYTES as i32));
        }
    }

    fn is_cut(&self, line: &[u8]) -> bool {
        self.is_terminal
            && line.strip_suffix(b"\n").unwrap_or(line).len() >= TERMINAL_LINE_BYTES_MAX
            && tcgetattr(&self.file).is_ok_and(|modes| modes.local_flags.contains(LocalFlags::ICANON))
    }
}

/// A pipe, a socket or a terminal, whose lines exist nowhere else.
pub(crate) struct Stream(File);

impl Stream {
    /// Whether more may still be written to it.
    pub(crate) fn is_open(&self) -> bool {
        !closes_within(&self.0, 0)
    }
}

/// For a file that cannot be opened.
pub(crate) fn with_order_hint(error: anyhow::Error, topic: Option<&str>) -> anyhow::Error {
    match topic.filter(|topic| Path::new(topic).is_file()) {
        Some(file) => anyhow!("{}; the topic comes first: klamm produce TOPIC {file}", in_one_line(&error)),
        None => error,
    }
}

/// The peer of a socket may close only its direction.
fn closes_within(file: &File, wait_ms: u16) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    let timeout = Timespec::try_from(Duration::from_millis(wait_ms.into())).unwrap_or_default();
    let mut fds = [PollFd::new(file, PollFlags::RDHUP)];
    poll(&mut fds, Some(&timeout)).is_ok() && fds[0].revents().intersects(PollFlags::HUP | PollFlags::RDHUP)
}

fn modified_ms(metadata: &std::fs::Metadata) -> Option<i64> {
    metadata.is_file().then(|| metadata.mtime().saturating_mul(1_000))
}

/// Why [`Source::wait`] returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wake {
    /// The input has data or has ended.
    Input,
    Waker,
    /// The timeout expired.
    Nothing,
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_file_is_read_to_its_end_in_blocks_that_grow_up_to_the_limit() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(&vec![7; 3 * BLOCK_BYTES]).unwrap();
        let mut source = Source::open(file.path()).unwrap();
        let waker = Waker::new().unwrap();
        assert_eq!(source.wait(&waker, Some(Duration::ZERO)).unwrap(), Wake::Input);
        assert_eq!((source.is_terminal, source.size), (false, Some(3 * BLOCK_BYTES as u64)));
        while source.fill(2 * BLOCK_BYTES).unwrap() {}
        assert_eq!(source.bytes(), (&vec![7; 2 * BLOCK_BYTES][..], false));
        source.consume(2 * BLOCK_BYTES - 1);
        while !source.bytes().1 {
            assert!(source.fill(2 * BLOCK_BYTES).unwrap());
        }
        assert_eq!(source.bytes().0.len(), BLOCK_BYTES + 1);
    }

    #[test]
    fn a_pipe_is_enlarged_only_once_it_has_been_filled() {
        let (read, mut write) = io::pipe().unwrap();
        let mut source = Source::of_file("in".to_owned(), File::from(OwnedFd::from(read))).unwrap();
        for (length, has_grown) in [(10, false), (PIPE_BYTES_DEFAULT, false), (10, true)] {
            assert!(!source.is_ready());
            write.write_all(&vec![0; length]).unwrap();
            assert!(source.is_ready() && source.fill(BULK_BYTES).unwrap());
            assert_eq!(fcntl(&write, FcntlArg::F_GETPIPE_SZ) == Ok(BULK_BYTES as i32), has_grown);
        }
    }

    #[test]
    fn a_pause_of_a_pipe_is_seen_and_its_end_and_the_bell_waited_for() {
        let (read, mut write) = io::pipe().unwrap();
        let mut source = Source::open(Path::new("/dev/null")).unwrap();
        source.file = File::from(OwnedFd::from(read));
        let waker = Waker::new().unwrap();
        assert_eq!(source.wait(&waker, Some(Duration::ZERO)).unwrap(), Wake::Nothing);
        waker.wake();
        waker.wake();
        assert_eq!(source.wait(&waker, None).unwrap(), Wake::Waker);
        assert_eq!(source.wait(&waker, Some(Duration::ZERO)).unwrap(), Wake::Nothing);
        write.write_all(b"line\n").unwrap();
        assert_eq!(source.wait(&waker, None).unwrap(), Wake::Input);
        assert!(source.fill(1 << 20).unwrap());
        assert_eq!(source.bytes(), (&b"line\n"[..], false));
        drop(write);
        assert_eq!(source.wait(&waker, None).unwrap(), Wake::Input);
        assert!(source.fill(1 << 20).unwrap());
        assert_eq!(source.bytes(), (&b"line\n"[..], true));
    }
}
