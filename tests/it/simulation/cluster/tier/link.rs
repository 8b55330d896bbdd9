//! Lets blocking code take part in the simulation. It runs on a thread of its own, but only while the world waits for its next
//! call, so a seed is still a run. Its requests to the store are such calls too.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, mpsc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::bucket::{MANIFEST, Write};
use crate::simulation::cluster::world::World;

pub type Value = Box<dyn Any + Send>;
pub type Work = Box<dyn FnOnce(&mut World) -> Value + Send>;
/// Dropping it makes the call fail.
pub type Answer = oneshot::Sender<Value>;

pub enum Place {
    /// In the caller's process, after so many milliseconds.
    Process(i64),
    /// The request may fail, before or after it has had its effect.
    Store,
}

pub struct Call {
    pub place: Place,
    pub work: Work,
    pub answer: Answer,
}

#[derive(Clone, Debug)]
pub struct Link {
    calls: mpsc::Sender<Call>,
    /// Uploads and deletions are sent many at a time, in no fixed order. They wait here for [`Link::send_writes`].
    writes: Arc<Mutex<Vec<Write>>>,
}

impl Link {
    pub fn new() -> (Self, mpsc::Receiver<Call>) {
        let (calls, receiver) = mpsc::channel();
        (Self { calls, writes: Arc::default() }, receiver)
    }

    fn send<T: Send + 'static>(
        &self,
        place: Place,
        work: impl FnOnce(&mut World) -> T + Send + 'static,
    ) -> oneshot::Receiver<Value> {
        let (answer, receiver) = oneshot::channel();
        drop(self.calls.send(Call { place, work: Box::new(|world| Box::new(work(world))), answer }));
        receiver
    }

    /// `None` if the request has failed, or the process has ended.
    pub fn call<T: Send + 'static>(
        &self,
        place: Place,
        work: impl FnOnce(&mut World) -> T + Send + 'static,
    ) -> Option<T> {
        Some(*self.send(place, work).blocking_recv().ok()?.downcast().unwrap())
    }

    pub fn send_writes(&self) -> Option<()> {
        let writes = std::mem::take(&mut *self.writes.lock());
        if writes.is_empty() { Some(()) } else { self.call(Place::Store, |world| world.apply_writes(writes)) }
    }

    async fn request<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut World) -> T + Send + 'static,
    ) -> Result<T> {
        let value = self.send(Place::Store, work).await.map_err(|_| failure("no response"))?;
        Ok(*value.downcast().unwrap())
    }
}

fn failure(why: &str) -> Error {
    Error::Generic { store: "simulated", source: why.into() }
}

fn meta(key: &str, size: usize, e_tag: Option<String>) -> ObjectMeta {
    ObjectMeta {
        location: key.into(),
        last_modified: Default::default(),
        size: size as u64,
        e_tag,
        version: None,
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated store")
    }
}

#[async_trait]
impl ObjectStore for Link {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let (key, bytes) = (location.to_string(), Bytes::from(payload));
        let mut e_tag = None;
        if key.ends_with(MANIFEST) {
            let stale = || Error::Precondition { path: location.to_string(), source: "changed".into() };
            let put = move |world: &mut World| world.put_manifest(&key, bytes, &options.mode);
            e_tag = Some(self.request(put).await?.ok_or_else(stale)?);
        } else {
            self.writes.lock().push(Write::Put(key, bytes));
        }
        Ok(PutResult { e_tag, version: None, extensions: Default::default() })
    }

    async fn get_opts(&self, location: &Path, _: GetOptions) -> Result<GetResult> {
        let key = location.to_string();
        let missing = || Error::NotFound { path: location.to_string(), source: "missing".into() };
        let (bytes, e_tag) = self.request(move |world| world.get_object(&key)).await?.ok_or_else(missing)?;
        Ok(GetResult {
            meta: meta(location.as_ref(), bytes.len(), Some(e_tag)),
            range: 0..bytes.len() as u64,
            payload: GetResultPayload::Stream(stream::iter([Ok(bytes)]).boxed()),
            attributes: Default::default(),
            extensions: Default::default(),
        })
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let writes = Arc::clone(&self.writes);
        locations
            .inspect(move |it| writes.lock().extend(it.iter().map(|it| Write::Delete(it.to_string()))))
            .boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (link, prefix) = (self.clone(), format!("{}/", prefix.unwrap()));
        let keys = async move { link.request(move |world| world.bucket.keys(&prefix)).await };
        let items = |keys: Result<Vec<String>>| match keys {
            Ok(keys) => stream::iter(keys.iter().map(|key| Ok(meta(key, 0, None))).collect::<Vec<_>>()),
            Err(error) => stream::iter(vec![Err(error)]),
        };
        stream::once(keys).flat_map(items).boxed()
    }

    /// Only the folders, which is all that the tier's own folder is listed for.
    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        let folders = self.request(|world| world.bucket.folders()).await?;
        let common_prefixes = folders.iter().map(|it| Path::parse(it).unwrap()).collect();
        Ok(ListResult { common_prefixes, objects: Vec::new(), extensions: Default::default() })
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(failure("the tier needs no multipart uploads"))
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(failure("the tier needs no copies"))
    }
}
