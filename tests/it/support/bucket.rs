//! An object store on loopback with one bucket, which speaks as much of S3 and of Google's XML API as klamm uses, and fails
//! as a test tells it to. It checks no signatures.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::klamm;
use super::random::Random;

pub const SECRET: &str = "not-to-be-shown";
/// Small, so that listings have several pages.
const KEYS_PER_PAGE: usize = 40;
const UNFINISHED_HEAD: &[u8] = b"HTTP/1.1 200 \r\nSlow: ";
const DATE: &str = "Thu, 01 Jan 2026 00:00:00 GMT";

#[derive(Clone, Debug, Default)]
pub struct Request {
    pub method: String,
    /// Empty for a listing.
    pub key: String,
    query: BTreeMap<String, String>,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// A status and a code; without one, the body is plain text. The request has no effect.
    Status(u16, &'static str),
    /// 503 with this `Retry-After`.
    RetryAfter(&'static str),
    /// A success with this body, as from a credential service.
    Body(&'static str),
    /// The response arrives byte by byte, and breaks off when the store recovers.
    Trickle,
    /// The request has its effect, but only half of the response arrives.
    Cut,
    /// The connection closes, and the request has its effect after this many others.
    Late(usize),
}

type Plan = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Default)]
pub struct Store {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// What each key was given, oldest first, since [`Bucket::with_versions`]. A deletion leaves them.
    pub versions: Option<BTreeMap<String, Vec<Vec<u8>>>>,
    pub requests: Vec<Request>,
    pub ignores_conditions: bool,
    /// An `If-Match` without quotes always holds.
    pub ignores_bare_etags: bool,
    plan: Option<Plan>,
    late: Vec<(usize, Request)>,
}

pub struct Bucket {
    pub store: Arc<Mutex<Store>>,
    address: String,
}

impl Bucket {
    /// Its name is `b`, and also `logs` as in a released directory.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let store = Arc::<Mutex<Store>>::default();
        let weak = Arc::downgrade(&store);
        thread::spawn(move || {
            for (stream, store) in listener.incoming().map_while(|it| it.ok().zip(weak.upgrade())) {
                thread::spawn(move || serve(stream, &store));
            }
        });
        Self { store, address }
    }

    /// A bucket that keeps the earlier versions of its objects.
    pub fn with_versions() -> Self {
        let bucket = Self::start();
        bucket.store.lock().versions = Some(BTreeMap::new());
        bucket
    }

    pub fn variables(&self) -> [(&'static str, String); 5] {
        let endpoint = format!("http://{}", self.address);
        [
            ("AWS_ENDPOINT_URL", endpoint.clone()),
            ("AWS_ACCESS_KEY_ID", "test".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
            ("GOOGLE_BASE_URL", endpoint),
            ("GOOGLE_BEARER_TOKEN", SECRET.to_owned()),
        ]
    }

    /// A command whose words have no spaces, with none of the developer's profiles and proxies.
    pub fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.env_clear().envs(super::time_zone()).envs(self.variables()).args(line.split_whitespace());
        command
    }

    pub fn fail(&self, plan: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        self.store.lock().plan = Some(Box::new(plan));
    }

    /// One request in eight fails in a way that another attempt gets past.
    pub fn fail_at_random(&self, seed: u64) {
        let mut random = Random::from_seed(seed);
        self.fail(move |_| {
            let faults = [Fault::Status(503, "SlowDown"), Fault::Cut, Fault::Late(random.below(20))];
            faults.get(random.below(faults.len() * 8)).copied()
        });
    }

    /// For a writer, this is like a kill: the write after the first `count` takes effect without a response, and no other does.
    pub fn fail_after_writes(&self, count: usize) {
        let mut writes = 0;
        self.fail(move |request| {
            writes += usize::from(request.method != "GET" || writes > count);
            match writes.checked_sub(count + 1)? {
                0 => Some(Fault::Cut),
                _ => Some(Fault::Status(403, "AccessDenied")),
            }
        });
    }

    pub fn recover(&self) {
        self.store.lock().plan = None;
    }

    /// Lets the next backup find that garbage was last collected long ago.
    pub fn age_garbage(&self, manifest_key: &str) {
        let objects = &mut self.store.lock().objects;
        let Some(bytes) = objects.get_mut(manifest_key) else { return };
        let mut manifest: serde_json::Value = serde_json::from_slice(bytes).unwrap();
        manifest["garbage"]["time_ms"] = 0.into();
        manifest.as_object_mut().unwrap().shift_remove("crc32c");
        let text = manifest.to_string();
        let covered = text.strip_suffix('}').unwrap();
        *bytes = format!("{covered},\"crc32c\":{}}}\n", crc32c::crc32c(covered.as_bytes())).into();
    }

    pub fn keys(&self) -> Vec<String> {
        self.store.lock().objects.keys().cloned().collect()
    }

    pub fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.store.lock().requests)
    }
}

impl Drop for Bucket {
    /// Lets the thread that accepts connections see that the store is gone.
    fn drop(&mut self) {
        self.store = Arc::default();
        drop(TcpStream::connect(&self.address));
    }
}

fn serve(stream: TcpStream, store: &Mutex<Store>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = read_request(&mut stream)?;
        let (response, closes) = store.lock().handle(request);
        stream.get_mut().write_all(&response).ok()?;
        while response == UNFINISHED_HEAD && store.lock().plan.is_some() {
            stream.get_mut().write_all(b"x").ok()?;
            thread::park_timeout(Duration::from_millis(200));
        }
        if closes {
            return None;
        }
    }
}

fn read_request(stream: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut lines = stream.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let first = lines.next()?;
    let header =
        |line: String| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()));
    let headers: BTreeMap<String, String> = lines.filter_map(header).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).ok()?;
    let (method, rest) = first.split_once(' ')?;
    let target = rest.strip_suffix(" HTTP/1.1")?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    Some(Request {
        method: method.to_owned(),
        key: decoded(path.rsplit_once("/b/").or(path.split_once("/logs/")).map_or("", |(_, key)| key)),
        query: pairs.map(|(name, value)| (name.to_owned(), decoded(&value.replace('+', " ")))).collect(),
        headers,
        body,
    })
}

fn decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(part[2..].bytes());
    }
    String::from_utf8(bytes).unwrap()
}

fn response(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 {status} \r\n{headers}Content-Length: {}\r\n\r\n", body.len()).as_bytes(), body]
        .concat()
}

/// As S3 does, it echoes what the client has sent.
fn error(status: u16, code: &str) -> Vec<u8> {
    if code.is_empty() {
        return response(status, "", b"no backend");
    }
    response(status, "", format!("<Error><Code>{code}</Code><Message>{SECRET}</Message></Error>").as_bytes())
}

/// A hash of the content, as an ETag is.
fn version_of(bytes: &[u8]) -> u64 {
    bytes.iter().fold(1, |hash: u64, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)) >> 1
}

fn headers_of(bytes: &[u8]) -> String {
    format!("ETag: \"{0}\"\r\nx-goog-generation: {0}\r\nLast-Modified: {DATE}\r\n", version_of(bytes))
}

impl Store {
    /// Stores an object as its newest version.
    pub fn put(&mut self, key: &str, body: Vec<u8>) {
        if let Some(versions) = &mut self.versions {
            versions.entry(key.to_owned()).or_default().push(body.clone());
        }
        self.objects.insert(key.to_owned(), body);
    }

    /// Stores an object after this many requests.
    pub fn put_late(&mut self, key: &str, body: Vec<u8>, others: usize) {
        self.late.push((
            others,
            Request { method: "PUT".to_owned(), key: key.to_owned(), body, ..Request::default() },
        ));
    }

    /// Gives all requests that are late their effect.
    pub fn apply_late(&mut self) {
        for (_, late) in std::mem::take(&mut self.late) {
            self.apply(&late);
        }
    }

    /// Also returns whether the connection closes.
    fn handle(&mut self, request: Request) -> (Vec<u8>, bool) {
        for (others, late) in std::mem::take(&mut self.late) {
            match others.checked_sub(1) {
                Some(others) => self.late.push((others, late)),
                None => drop(self.apply(&late)),
            }
        }
        self.requests.push(Request { body: Vec::new(), ..request.clone() });
        match self.plan.as_mut().and_then(|plan| plan(&request)) {
            None => (self.apply(&request), false),
            Some(Fault::Status(status, code)) => (error(status, code), false),
            Some(Fault::RetryAfter(time)) => (response(503, &format!("Retry-After: {time}\r\n"), b""), false),
            Some(Fault::Body(body)) => (response(200, "", body.as_bytes()), false),
            Some(Fault::Trickle) => (UNFINISHED_HEAD.to_vec(), true),
            Some(Fault::Cut) => {
                let whole = self.apply(&request);
                (whole[..whole.len() / 2].to_vec(), true)
            }
            Some(Fault::Late(others)) => {
                self.late.push((others, request));
                (Vec::new(), true)
            }
        }
    }

    fn apply(&mut self, request: &Request) -> Vec<u8> {
        match request.method.as_str() {
            "GET" if request.key.is_empty() => self.list(&request.query),
            "GET" => self.get(request),
            "PUT" if !self.ignores_conditions && !self.meets_conditions(request) => {
                error(412, "PreconditionFailed")
            }
            "PUT" => {
                self.put(&request.key, request.body.clone());
                response(200, &headers_of(&request.body), b"")
            }
            "DELETE" => {
                self.objects.remove(&request.key);
                response(204, "", b"")
            }
            _ => error(405, "MethodNotAllowed"),
        }
    }

    fn meets_conditions(&self, request: &Request) -> bool {
        let header = |name| request.headers.get(name).map(|value: &String| value.trim_matches('"'));
        let absent = header("if-none-match").map(|_| "0");
        let expected = absent.or(header("if-match")).or(header("x-goog-if-generation-match"));
        let current = self.objects.get(&request.key).map_or(0, |bytes| version_of(bytes));
        let is_bare = request.headers.get("if-match").is_some_and(|it| !it.contains('"'));
        (is_bare && self.ignores_bare_etags)
            || expected.is_none_or(|expected| expected == current.to_string())
    }

    fn get(&self, request: &Request) -> Vec<u8> {
        let Some(bytes) = self.objects.get(&request.key) else { return error(404, "NoSuchKey") };
        let Some(range) = request.headers.get("range") else {
            return response(200, &headers_of(bytes), bytes);
        };
        let (first, last) = range.trim_start_matches("bytes=").split_once('-').unwrap();
        let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
        if first >= bytes.len() {
            return error(416, "InvalidRange");
        }
        let last = last.min(bytes.len() - 1);
        let headers = format!("{}Content-Range: bytes {first}-{last}/{}\r\n", headers_of(bytes), bytes.len());
        response(206, &headers, &bytes[first..=last])
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Vec<u8> {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let mut entries = BTreeMap::new();
        for (key, bytes) in self.objects.iter().filter(|(key, _)| key.starts_with(prefix)) {
            let folder = key[prefix.len()..].find('/').filter(|_| query.contains_key("delimiter"));
            let name = folder.map_or(key.as_str(), |slash| &key[..=prefix.len() + slash]);
            let entry = match folder {
                Some(_) => format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"),
                None => format!(
                    "<Contents><Key>{name}</Key><Size>{}</Size><ETag>{}</ETag>\
                     <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    bytes.len(),
                    version_of(bytes)
                ),
            };
            entries.insert(name, entry);
        }
        entries.retain(|name, _| query.get("continuation-token").is_none_or(|token| *name >= token.as_str()));
        let next = entries.keys().nth(KEYS_PER_PAGE);
        let next = next
            .map_or(String::new(), |name| format!("<NextContinuationToken>{name}</NextContinuationToken>"));
        let mut page: Vec<String> = entries.into_values().take(KEYS_PER_PAGE).collect();
        page.sort();
        response(200, "", format!("<ListBucketResult>{}{next}</ListBucketResult>", page.concat()).as_bytes())
    }
}
