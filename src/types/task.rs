//! Tasks that share their code. tokio's own functions are compiled anew for each future that they get, some 5 KB each time.

use std::future::Future;
use std::pin::Pin;

use tokio::task::JoinHandle;

/// A future that is compiled once, where it is made. That of an `async fn` is compiled in each crate that waits for it.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// [`tokio::spawn`].
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(future))
}

fn spawn_boxed(future: Boxed<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(future)
}
