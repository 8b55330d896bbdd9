//! Spawns tasks as boxed futures. tokio's functions are instantiated for each future type, at about 5 KB of code each.

use std::future::Future;
use std::pin::Pin;

use tokio::task::JoinHandle;

/// A boxed future is compiled once, where it is created. An `async fn` is compiled in every crate that awaits it.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// [`tokio::spawn`].
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(future))
}

fn spawn_boxed(future: Boxed<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(future)
}
