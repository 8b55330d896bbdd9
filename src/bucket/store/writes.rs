//! The two kinds of writes: many new objects at a time, and the conditional replacement of one.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use object_store::{PutMode, UpdateVersion};

use super::{Pending, Store};
use crate::error::BucketError;

/// One request carries an object, so no multipart upload is ever left unfinished.
pub const OBJECT_BYTES: usize = 8 << 20;
const IN_FLIGHT_MAX: usize = 32;

/// Uploads that run in the background.
pub(crate) struct InFlight {
    store: Arc<Store>,
    pub(crate) bytes_max: usize,
    /// With their sizes.
    uploads: VecDeque<(Pending<()>, usize)>,
}

impl InFlight {
    pub(crate) fn new(store: &Arc<Store>, bytes_max: usize) -> Self {
        Self { store: Arc::clone(store), bytes_max, uploads: VecDeque::new() }
    }

    /// Waits for room first.
    pub(crate) fn put(&mut self, key: String, bytes: Bytes) -> Result<(), BucketError> {
        let len = bytes.len();
        while self.uploads.len() >= IN_FLIGHT_MAX
            || self.uploads.iter().map(|(_, len)| len).sum::<usize>() + len > self.bytes_max
        {
            let Some((oldest, _)) = self.uploads.pop_front() else { break };
            oldest.wait()?;
        }
        let upload = self.store.start(|store| {
            Box::pin(async move { store.put(&key, bytes, PutMode::Overwrite).await.map(drop) })
        });
        self.uploads.push_back((upload, len));
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<(), BucketError> {
        self.uploads.into_iter().try_for_each(|(upload, _)| upload.wait())
    }
}

impl Store {
    /// Replaces the `known` version of an object, or creates it. Returns `None` if it has other content than that or `bytes`.
    pub(crate) async fn replace(
        &self,
        key: &str,
        bytes: Bytes,
        known: Option<UpdateVersion>,
    ) -> Result<Option<UpdateVersion>, BucketError> {
        let bare = |version: &UpdateVersion| UpdateVersion {
            e_tag: version.e_tag.as_deref().map(|it| it.trim_matches('"').to_owned()),
            version: version.version.clone(),
        };
        let mut is_bare = self.needs_bare_etags.get() == Some(&true);
        loop {
            let condition = known.as_ref().map(|it| if is_bare { bare(it) } else { it.clone() });
            let mode = condition.map_or(PutMode::Create, PutMode::Update);
            let (version, is_unchanged) = match self.put(key, bytes.clone(), mode).await? {
                Some(version) => (Some(version), false),
                None => match self.get(key, None).await? {
                    // An attempt whose response was lost may have succeeded.
                    Some(found) if found.bytes == bytes => (Some(found.version), false),
                    found => (
                        None,
                        found.zip(known.as_ref()).is_some_and(|(it, known)| it.version.e_tag == known.e_tag),
                    ),
                },
            };
            if version.is_some() && known.is_some() {
                self.needs_bare_etags.get_or_init(|| is_bare);
            }
            // Some versions of Ceph refuse every ETag with quotes. A form that has worked is kept, since the probe vouches for it.
            if !is_unchanged || is_bare || self.needs_bare_etags.get() == Some(&false) {
                return Ok(version);
            }
            is_bare = true;
        }
    }

    /// Proves on the unused `key` that a second creation and the replacement of an old version fail. `consequence` ends the
    /// error if they do not.
    pub(crate) async fn probe(&self, key: String, consequence: &str) -> Result<(), BucketError> {
        let outcome = async {
            let Some(first) = self.replace(&key, "first".into(), None).await? else { return Ok(false) };
            Ok(self.put(&key, "created again".into(), PutMode::Create).await?.is_none()
                && self.replace(&key, "second".into(), Some(first.clone())).await?.is_some()
                && self.replace(&key, "stale".into(), Some(first)).await?.is_none())
        };
        let is_sound = outcome.await?;
        self.delete(vec![key]).await?;
        is_sound.then_some(()).ok_or_else(|| {
            BucketError::Rejected(format!(
                "the store ignores conditional writes (If-Match and If-None-Match), so {consequence}"
            ))
        })
    }
}
