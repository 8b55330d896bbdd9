//! The Unix socket in a log directory, on which the holder of its lock serves other commands. Each connection has one request:
//!
//! ```text
//! command: klamm 1 REQUEST DEVICE:INODE                      of the directory; with its .lock, open for writing (SCM_RIGHTS)
//! holder:  command | serve | cluster [ADDRESS] | refused WHY  at once, also while its broker starts or stops
//! holder:  ok | failed WHY                                    when it is done; after connect, Kafka's protocol follows
//! ```
//!
//! If the connection closes before the second response, the lock holder has exited and the command retries with the
//! next one.
//!
//! The open `.lock` proves write access to the directory under all of the kernel's rules: groups, ACLs and read-only
//! mounts. The socket's mode could not reflect a read-only mount.

use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::checkpoint::{LOCK_FILE, SOCKET_FILE};
use klamm_storage::disk::{LockFile, OpenDirectory, is_shared_mode};
use nix::fcntl::{AtFlags, FcntlArg, OFlag, fcntl, openat};
use nix::sys::stat::{Mode, fstat, fstatat};
use nix::unistd::{UnlinkatFlags, fchownat, geteuid, unlinkat};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;

/// The start of every request, with the protocol version.
const PREFIX: &str = "klamm 1 ";
const LINE_BYTES_MAX: usize = 8_192;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    /// Become a client of the broker.
    Connect,
    /// Flush everything that was acknowledged, and free the space of deleted records.
    Sync,
    /// Like `Sync`, for a command that has failed: a command's broker applies no retention.
    Flush,
    /// Release the lock.
    Release,
    /// Send only the first response.
    Ping,
}

impl Request {
    const ALL: [Self; 5] = [Self::Connect, Self::Sync, Self::Flush, Self::Release, Self::Ping];

    fn name(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Sync => "sync",
            Self::Flush => "flush",
            Self::Release => "release",
            Self::Ping => "ping",
        }
    }
}

/// The kind of process that holds the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Role {
    /// A command, which releases it to `serve`.
    Command,
    /// `serve` on a standalone node.
    Serve,
    /// A node of a cluster, with its client address if it has one. It serves no commands on this socket.
    Cluster(String),
}

impl Role {
    /// Parses the lock holder's first response.
    pub(super) fn parse(line: &str) -> Result<Self, &str> {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("command", _) => Ok(Self::Command),
            ("serve", _) => Ok(Self::Serve),
            ("cluster", address) => Ok(Self::Cluster(address.to_owned())),
            (_, why) => Err(why),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command => f.write_str("command"),
            Self::Serve => f.write_str("serve"),
            Self::Cluster(address) => write!(f, "cluster {address}"),
        }
    }
}

/// A log directory, opened to bind or connect to its socket.
#[derive(Debug)]
pub(super) struct SocketDirectory {
    path: PathBuf,
    directory: Arc<OpenDirectory>,
    identity: String,
    lock: Metadata,
}

impl SocketDirectory {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let directory = OpenDirectory::keep(path)?;
        let identity = identity(&directory.metadata(".")?);
        let lock = directory.metadata(LOCK_FILE)?;
        Ok(Self { path: path.to_owned(), directory, identity, lock })
    }

    /// The directory's path, if it has not been renamed. It is only needed where /proc is not mounted.
    fn checked_path(&self) -> io::Result<PathBuf> {
        let is_same = identity(&fs::metadata(&self.path)?) == self.identity;
        if is_same { Ok(self.path.clone()) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    /// Opens the socket's file, and returns a path that leads to that file while it is open. A link in its place is not
    /// followed: it could lead root to any other socket.
    fn open_socket(&self) -> io::Result<(File, PathBuf)> {
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let socket = File::from(openat(&self.directory, SOCKET_FILE, flags, Mode::empty())?);
        let found = socket.metadata()?;
        let is_foreign_link = geteuid().is_root() && found.nlink() > 1 && found.uid() != self.lock.uid();
        if !found.file_type().is_socket() || is_foreign_link {
            return Err(io::ErrorKind::NotFound.into());
        }
        let path = path_of(&socket).or_else(|_| self.checked_path().map(|path| path.join(SOCKET_FILE)))?;
        Ok((socket, path))
    }

    /// Binds the socket, with the owner and mode of `.lock`. The caller must hold the lock, so any existing socket was
    /// left by a killed process, or copied.
    pub(super) fn bind(&self) -> io::Result<UnixListener> {
        let address = path_of(&self.directory).or_else(|_| self.checked_path())?.join(SOCKET_FILE);
        self.remove_socket();
        let listener = UnixListener::bind(&address)?;
        listener.set_nonblocking(true)?;
        let (socket, path) = self.open_socket()?;
        // If these fail, only this process's user can connect.
        let owner = geteuid().is_root().then_some(self.lock.uid().into());
        let _ = fchownat(&socket, "", owner, Some(self.lock.gid().into()), AtFlags::AT_EMPTY_PATH);
        let _ = fs::set_permissions(path, fs::Permissions::from_mode(self.lock.mode() & 0o666));
        Ok(listener)
    }

    pub(super) fn remove_socket(&self) {
        // A leftover socket is as harmless as after a kill.
        let _ = unlinkat(&self.directory, SOCKET_FILE, UnlinkatFlags::NoRemoveDir);
    }

    pub(super) async fn connect(&self) -> io::Result<UnixStream> {
        let (_socket, path) = self.open_socket()?;
        UnixStream::connect(path).await
    }

    /// Whether a process of `uid` that listens on the socket may write the directory's files, and so be sent `lock`.
    pub(super) fn trusts(&self, uid: u32, lock: &LockFile) -> bool {
        const WRITABLE_BY_OTHERS: u32 = 0o022;
        let Ok(directory) = self.directory.metadata(".") else { return false };
        let Ok(lock) = fstat(lock) else { return false };
        if [0, geteuid().as_raw(), lock.st_uid].contains(&uid) {
            return true;
        }
        // Any file that is in the directory can be given the lock's name, and root can open it.
        if geteuid().is_root() && lock.st_mode & WRITABLE_BY_OTHERS == 0 {
            return false;
        }
        // A user who could create the socket there could also replace every file.
        is_shared_mode(directory.mode()) || uid == directory.uid()
    }

    /// Sends a request with the proof that this process may write the directory.
    pub(super) async fn send(
        &self,
        stream: &UnixStream,
        request: Request,
        proof: &LockFile,
    ) -> io::Result<()> {
        let line = format!("{PREFIX}{} {}\n", request.name(), self.identity);
        let send = || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let files = [proof.as_fd()];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&files));
            Ok(sendmsg(stream, &[IoSlice::new(line.as_bytes())], &mut control, SendFlags::NOSIGNAL)?)
        };
        stream.async_io(Interest::WRITABLE, send).await.map(drop)
    }

    /// Receives a request; the inner error is the reason to reject it.
    pub(super) async fn receive(&self, stream: &UnixStream) -> io::Result<Result<Request, &'static str>> {
        let receive = || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut line = [0; 128];
            let mut control = RecvAncillaryBuffer::new(&mut space);
            let count =
                recvmsg(stream, &mut [IoSliceMut::new(&mut line)], &mut control, RecvFlags::CMSG_CLOEXEC)?
                    .bytes;
            let proof = control.drain().find_map(|message| match message {
                RecvAncillaryMessage::ScmRights(mut files) => files.next(),
                _ => None,
            });
            Ok((String::from_utf8_lossy(&line[..count]).into_owned(), proof))
        };
        let (line, proof) = stream.async_io(Interest::READABLE, receive).await?;
        // The command has ended before it asked for anything.
        if line.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(self.check(&line, proof))
    }

    fn check(&self, line: &str, proof: Option<OwnedFd>) -> Result<Request, &'static str> {
        const UNKNOWN: &str = "it is another version of klamm, which does not know the request";
        if !proof.is_some_and(|proof| self.is_writable_lock(&proof.into())) {
            return Err("using the socket requires write access to the directory");
        }
        let (name, directory) =
            line.strip_prefix(PREFIX).and_then(|rest| rest.trim_end().split_once(' ')).ok_or(UNKNOWN)?;
        if directory != self.identity {
            return Err(
                "it serves another directory, whose .lock is linked to this one's: remove the copy's .lock",
            );
        }
        Request::ALL.into_iter().find(|request| request.name() == name).ok_or(UNKNOWN)
    }

    fn is_writable_lock(&self, file: &File) -> bool {
        let connector =
            fcntl(file, FcntlArg::F_GETFL).map(|flags| OFlag::from_bits_truncate(flags) & OFlag::O_ACCMODE);
        // Looked up by name again: it may have been removed and recreated.
        let lock = fstatat(&self.directory, LOCK_FILE, AtFlags::empty());
        let shown = fstat(file);
        let is_lock = matches!((lock, shown), (Ok(lock), Ok(shown)) if (lock.st_dev, lock.st_ino) == (shown.st_dev, shown.st_ino));
        is_lock && connector == Ok(OFlag::O_RDWR)
    }
}

/// A path that is short enough to be a socket's address, and leads to `file` whatever is renamed.
fn path_of(file: &impl AsFd) -> io::Result<PathBuf> {
    let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()));
    path.symlink_metadata().map(|_| path)
}

fn identity(file: &Metadata) -> String {
    format!("{}:{}", file.dev(), file.ino())
}

pub(super) async fn write_line(stream: &mut UnixStream, line: &str) -> io::Result<()> {
    stream.write_all(format!("{}\n", line.replace('\n', " ")).as_bytes()).await
}

/// Reads one response line and nothing after it, since Kafka's protocol may follow.
pub(super) async fn read_line(stream: &mut UnixStream) -> io::Result<String> {
    let mut line = Vec::new();
    while line.len() < LINE_BYTES_MAX {
        match stream.read_u8().await? {
            b'\n' => break,
            byte => line.push(byte),
        }
    }
    Ok(String::from_utf8_lossy(&line).into_owned())
}
