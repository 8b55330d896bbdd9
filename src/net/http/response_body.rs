//! The body of an HTTP response: whole, or in pieces that another thread writes as fast as the client reads them.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc::Receiver;

/// A body up to this size has a `Content-Length`, and a longer one is chunked.
const WHOLE_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
pub enum BodyPiece {
    More(String),
    Last(String),
}

#[derive(Debug)]
pub struct ResponseBody {
    first: Bytes,
    rest: Option<Receiver<BodyPiece>>,
}

impl ResponseBody {
    pub fn whole(bytes: impl Into<Bytes>) -> Self {
        Self { first: bytes.into(), rest: None }
    }

    /// Waits for the first pieces. If they end without the last one, the client gets an error and no short body.
    pub async fn from_pieces(mut pieces: Receiver<BodyPiece>) -> Self {
        let mut first = String::new();
        while first.len() < WHOLE_BYTES_MAX {
            match pieces.recv().await {
                Some(BodyPiece::More(text)) => first += &text,
                Some(BodyPiece::Last(text)) => return Self::whole(first + &text),
                None => break,
            }
        }
        Self { first: first.into(), rest: Some(pieces) }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if !self.first.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.first)))));
        }
        let Some(rest) = &mut self.rest else { return Poll::Ready(None) };
        let text = match ready!(rest.poll_recv(context)).ok_or(io::ErrorKind::UnexpectedEof)? {
            BodyPiece::More(text) => text,
            BodyPiece::Last(text) => {
                self.rest = None;
                text
            }
        };
        Poll::Ready(Some(Ok(Frame::data(text.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_empty() && self.rest.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match self.rest {
            None => SizeHint::with_exact(self.first.len() as u64),
            Some(_) => SizeHint::default(),
        }
    }
}
