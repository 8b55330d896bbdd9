//! The child's calls to the broker that supervises it.

use std::io;
use std::os::fd::AsFd as _;

use klamm_client::{Dial, Dialed};
use klamm_types::Boxed;
use serde::de::DeserializeOwned;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;

use super::protocol::{Call, read_message, send_descriptor, write_message};
use crate::{AuthResult, Authenticator, Credentials};

pub(crate) struct Parent {
    pub(super) control: OwnedWriteHalf,
}

impl Parent {
    pub(crate) async fn call<T: DeserializeOwned>(&self, call: &Call) -> io::Result<T> {
        read_message(&mut BufReader::new(self.open(call).await?)).await
    }

    async fn open(&self, call: &Call) -> io::Result<UnixStream> {
        let (mut ours, theirs) = UnixStream::pair()?;
        send_descriptor(self.control.as_ref(), theirs.as_fd()).await?;
        drop(theirs);
        write_message(&mut ours, call).await?;
        Ok(ours)
    }
}

impl Dial for Parent {
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>> {
        Box::pin(async { Ok(self.open(&Call::Connect).await?.into()) })
    }
}

impl Authenticator for Parent {
    fn check<'a>(&'a self, credentials: &'a Credentials) -> Boxed<'a, AuthResult> {
        Box::pin(async {
            self.call(&Call::Authenticate(credentials.clone()))
                .await
                .unwrap_or_else(|error| Err(error.to_string()))
        })
    }
}
