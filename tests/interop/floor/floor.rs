//! The least that a broker can do: `floor serve DIR` serves produce and fetch until it is ended, and prints its address
//! first. The least that reading a log can cost: `floor checksum FILE…` takes the CRC-32C of whole files on all cores,
//! mapped; `floor read FILE…` does the same with `pread`.
//! `tests/interop/measure --only floor` puts klamm beside both.
//!
//! A thread for each connection reads a frame, holds the batch against its CRC, writes it with one call and answers; what
//! is fetched is found in a list of positions and sent by the kernel. A topic has one partition and is made when a client
//! asks for it. There is nothing else: no bad input, limits, rights, other replicas, restarts or second segments.
//! A topic whose name begins with `synced` is answered after `fdatasync`: one serves all who wait for it.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

use memmap2::Mmap;
use nix::libc::MSG_MORE;
use nix::sys::sendfile::sendfile64;
use nix::sys::socket::{MsgFlags, send};

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
const DESCRIBE_CONFIGS: i16 = 32;

/// One version of each, the simplest that `klamm bench` speaks.
const SERVED: [(i16, i16); 6] =
    [(PRODUCE, 7), (FETCH, 4), (LIST_OFFSETS, 2), (METADATA, 4), (API_VERSIONS, 0), (DESCRIBE_CONFIGS, 1)];

/// What a thread takes of a file at a time.
const PIECE_BYTES: usize = 8 << 20;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.split_first() {
        Some((act, [folder])) if act == "serve" => serve(folder),
        Some((act, files)) if act == "checksum" => checksum(files),
        Some((act, files)) if act == "read" => read(files),
        _ => panic!("usage: floor serve DIR, or floor checksum|read FILE…"),
    }
}

fn serve(folder: &str) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    println!("127.0.0.1:{port}");
    let floor = Arc::new(Floor { port, folder: folder.into(), logs: Mutex::default() });
    for socket in listener.incoming() {
        let (floor, socket) = (Arc::clone(&floor), socket.unwrap());
        thread::spawn(move || floor.serve(socket));
    }
}

fn checksum(files: &[String]) {
    // SAFETY: nobody writes to the files meanwhile.
    let map = |path: &String| unsafe { Mmap::map(&File::open(path).unwrap()) }.unwrap();
    let maps: Vec<Mmap> = files.iter().map(map).collect();
    let pieces: Vec<&[u8]> = maps.iter().flat_map(|map| map.chunks(PIECE_BYTES)).collect();
    on_all_cores(&pieces, |piece| crc32c::crc32c(piece));
}

fn read(files: &[String]) {
    let files: Vec<File> = files.iter().map(|path| File::open(path).unwrap()).collect();
    let starts = |file: &File| (0..file.metadata().unwrap().len()).step_by(PIECE_BYTES);
    let pieces: Vec<_> = files.iter().flat_map(|file| starts(file).map(move |at| (file, at))).collect();
    on_all_cores(&pieces, |&(file, start)| {
        let mut window = [0; 256 << 10];
        (start..start + PIECE_BYTES as u64).step_by(window.len()).fold(0, |crc, at| {
            let count = file.read_at(&mut window, at).unwrap();
            crc32c::crc32c_append(crc, &window[..count])
        })
    });
}

fn on_all_cores<T: Sync>(pieces: &[T], crc: impl Fn(&T) -> u32 + Sync) {
    let (next, sum) = (AtomicUsize::new(0), AtomicU32::new(0));
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while let Some(piece) = pieces.get(next.fetch_add(1, Ordering::Relaxed)) {
                    sum.fetch_xor(crc(piece), Ordering::Relaxed);
                }
            });
        }
    });
    println!("{:x}", sum.into_inner());
}

struct Floor {
    port: u16,
    folder: PathBuf,
    logs: Mutex<HashMap<String, Arc<Log>>>,
}

struct Log {
    file: File,
    end: Mutex<End>,
    sync_ended: Condvar,
}

#[derive(Default)]
struct End {
    offset: i64,
    position: u64,
    synced_offset: i64,
    is_syncing: bool,
    /// Base offset and position of a batch in every 4 KiB.
    index: Vec<(i64, u64)>,
}

impl Floor {
    fn log(&self, topic: &str) -> Arc<Log> {
        let mut logs = self.logs.lock().unwrap();
        if let Some(log) = logs.get(topic) {
            return Arc::clone(log);
        }
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).truncate(true).open(self.folder.join(topic));
        let log = Arc::new(Log { file: file.unwrap(), end: Mutex::default(), sync_ended: Condvar::new() });
        logs.insert(topic.to_owned(), Arc::clone(&log));
        log
    }

    /// Answers until the client hangs up.
    fn serve(&self, mut socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut buffer = vec![0; 256 << 10];
        let (mut from, mut to) = (0, 0);
        let mut answer = Answer::default();
        loop {
            let size =
                buffer[from..to].first_chunk().map_or(4, |size| 4 + u32::from_be_bytes(*size) as usize);
            if size > 4 && to - from >= size {
                self.answer(&mut socket, &mut buffer[from + 4..from + size], &mut answer)?;
                from += size;
                continue;
            }
            if from == to {
                from = 0;
                to = 0;
            } else if buffer.len() - from < size {
                buffer.copy_within(from..to, 0);
                to -= from;
                from = 0;
            }
            if buffer.len() < size {
                buffer.resize(size.next_power_of_two(), 0);
            }
            match socket.read(&mut buffer[to..])? {
                0 => return Ok(()),
                count => to += count,
            }
        }
    }

    fn answer(&self, socket: &mut TcpStream, frame: &mut [u8], answer: &mut Answer) -> io::Result<()> {
        let mut fields = Fields(frame);
        let (key, _version, correlation_id) = (fields.int16(), fields.int16(), fields.int32());
        fields.text();
        answer.0.clear();
        answer.int32(0).int32(correlation_id);
        match key {
            PRODUCE => self.produce(frame, answer),
            FETCH => return self.fetch(socket, fields, answer),
            LIST_OFFSETS => self.list_offsets(fields, answer),
            METADATA => self.metadata(fields, answer),
            DESCRIBE_CONFIGS => {
                // the throttle time, and no results
                answer.int32(0).int32(0);
            }
            _ => {
                answer.int16(0).int32(SERVED.len() as i32);
                for (key, version) in SERVED {
                    answer.int16(key).int16(version).int16(version);
                }
            }
        }
        answer.finish(0);
        socket.write_all(&answer.0)
    }

    fn produce(&self, frame: &mut [u8], answer: &mut Answer) {
        let mut fields = Fields(frame);
        fields.skip(8);
        // client and transaction
        fields.text();
        fields.text();
        // acks, timeout, and that there is one topic
        fields.skip(2 + 4 + 4);
        let topic = fields.text();
        let log = self.log(topic);
        let is_synced = topic.starts_with("synced");
        answer.partition_of(topic);
        // that there is one partition, and its number
        fields.skip(4 + 4);
        let size = fields.int32() as usize;
        let at = frame.len() - fields.0.len();
        let batch = &mut frame[at..at + size];
        assert_eq!(crc32c::crc32c(&batch[21..]).to_be_bytes(), batch[17..21], "the CRC of a batch");
        let offset = log.append(batch);
        if is_synced {
            log.sync(offset);
        }
        // the error, the offset, the time of the append, where the log begins, and the throttle time
        answer.int16(0).int64(offset).int64(-1).int64(0).int32(0);
    }

    fn fetch(&self, socket: &mut TcpStream, mut fields: Fields<'_>, answer: &mut Answer) -> io::Result<()> {
        // replica, longest wait, fewest bytes, most bytes, isolation level, and that there is one topic
        fields.skip(4 + 4 + 4 + 4 + 1 + 4);
        let topic = fields.text();
        // that there is one partition, and its number
        fields.skip(4 + 4);
        let (offset, most) = (fields.int64(), fields.int32());
        let log = self.log(topic);
        let (mut position, len, end) = log.find(offset, most as usize);
        answer.int32(0).partition_of(topic);
        // the error, both ends of the log, no aborted transaction, and the records
        answer.int16(0).int64(end).int64(end).int32(0).int32(len as i32).finish(len);
        send(socket.as_raw_fd(), &answer.0, MsgFlags::from_bits_retain(MSG_MORE))?;
        let mut left = len;
        while left > 0 {
            left -= sendfile64(&*socket, &log.file, Some(&mut position), left)?;
        }
        Ok(())
    }

    fn list_offsets(&self, mut fields: Fields<'_>, answer: &mut Answer) {
        // replica, isolation level, and that there is one topic
        fields.skip(4 + 1 + 4);
        let topic = fields.text();
        // that there is one partition, and its number
        fields.skip(4 + 4);
        // -1 asks for the end, -2 for the beginning.
        let offset = if fields.int64() == -1 { self.log(topic).end.lock().unwrap().offset } else { 0 };
        answer.int32(0).partition_of(topic).int16(0).int64(-1).int64(offset);
    }

    fn metadata(&self, mut fields: Fields<'_>, answer: &mut Answer) {
        // this broker, which has no rack, in a cluster without a name
        answer
            .int32(0)
            .int32(1)
            .int32(0)
            .text("127.0.0.1")
            .int32(self.port.into())
            .int16(-1)
            .int16(-1)
            .int32(0);
        let count = fields.int32();
        answer.int32(count);
        for _ in 0..count {
            // a topic of clients with partition 0, which this broker leads and has alone
            answer.int16(0).text(fields.text());
            answer.0.push(0);
            answer.int32(1).int16(0).int32(0).int32(0).int32(1).int32(0).int32(1).int32(0);
        }
    }
}

impl Log {
    /// Gives a batch its offset and writes it.
    fn append(&self, batch: &mut [u8]) -> i64 {
        let mut end = self.end.lock().unwrap();
        let (base, position) = (end.offset, end.position);
        batch[..8].copy_from_slice(&base.to_be_bytes());
        self.file.write_all_at(batch, position).unwrap();
        if end.index.last().is_none_or(|(_, last)| position - last >= 4_096) {
            end.index.push((base, position));
        }
        end.offset += i64::from(Fields(&batch[23..]).int32()) + 1;
        end.position += batch.len() as u64;
        base
    }

    /// Waits until the batch at `offset` is on the disk.
    fn sync(&self, offset: i64) {
        let waits = |end: &mut End| end.is_syncing && end.synced_offset <= offset;
        let mut end = self.sync_ended.wait_while(self.end.lock().unwrap(), waits).unwrap();
        if end.synced_offset > offset {
            return;
        }
        end.is_syncing = true;
        let up_to = end.offset;
        drop(end);
        self.file.sync_data().unwrap();
        let mut end = self.end.lock().unwrap();
        end.synced_offset = up_to;
        end.is_syncing = false;
        self.sync_ended.notify_all();
    }

    /// Where to begin for a reader of `offset`, how many bytes it gets, and the log's end.
    fn find(&self, offset: i64, most: usize) -> (i64, usize, i64) {
        let end = self.end.lock().unwrap();
        if offset >= end.offset {
            return (0, 0, end.offset);
        }
        let entry = end.index.partition_point(|(base, _)| *base <= offset) - 1;
        let mut position = end.index[entry].1;
        let mut head = [0; 27];
        loop {
            self.file.read_exact_at(&mut head, position).unwrap();
            if Fields(&head).int64() + i64::from(Fields(&head[23..]).int32()) >= offset {
                break;
            }
            position += 12 + Fields(&head[8..]).int32() as u64;
        }
        (position as i64, most.min((end.position - position) as usize), end.offset)
    }
}

/// An answer from its size on.
#[derive(Default)]
struct Answer(Vec<u8>);

impl Answer {
    fn int16(&mut self, value: i16) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    fn int32(&mut self, value: i32) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    fn int64(&mut self, value: i64) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    fn text(&mut self, text: &str) -> &mut Self {
        self.int16(text.len() as i16).0.extend(text.as_bytes());
        self
    }

    /// One topic, and of it partition 0 alone.
    fn partition_of(&mut self, topic: &str) -> &mut Self {
        self.int32(1).text(topic).int32(1).int32(0)
    }

    /// Sets the size; `after` bytes follow.
    fn finish(&mut self, after: usize) {
        let size = (self.0.len() - 4 + after) as u32;
        self.0[..4].copy_from_slice(&size.to_be_bytes());
    }
}

/// What is left of a request.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (first, rest) = self.0.split_first_chunk().unwrap();
        self.0 = rest;
        *first
    }

    fn skip(&mut self, count: usize) {
        self.0 = &self.0[count..];
    }

    fn int16(&mut self) -> i16 {
        i16::from_be_bytes(self.take())
    }

    fn int32(&mut self) -> i32 {
        i32::from_be_bytes(self.take())
    }

    fn int64(&mut self) -> i64 {
        i64::from_be_bytes(self.take())
    }

    /// Nothing where it is null.
    fn text(&mut self) -> &'a str {
        let size = self.int16().max(0) as usize;
        let (text, rest) = self.0.split_at(size);
        self.0 = rest;
        std::str::from_utf8(text).unwrap()
    }
}
