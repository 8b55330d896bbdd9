//! Why a request has failed. The classes, causes and remedies are in the table of [`Answer`].

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Response};
use klamm_net::http::{Answer, Class, Responder};
use klamm_types::{duration_of_ms, print_duration};
use serde_json::Value;

use crate::address::{Address, Cloud};

/// All three clouds reject a signature whose time is further off.
const SKEW_MS_MAX: u64 = 15 * 60_000;
const ROOT_BYTES_MAX: usize = 200;
const CODE_BYTES_MAX: usize = 60;
/// Stands for the address of the object in a text, since a response does not have it.
pub(super) const OBJECT: &str = "{object}";

#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub(super) struct Failure {
    pub(super) class: Class,
    pub(super) text: String,
}

impl Failure {
    pub(super) fn new(class: Class, text: impl Into<String>) -> Self {
        Self { class, text: text.into() }
    }

    /// The failure that `error` carries. Any other error of `object_store` is described by `other`, without its URL.
    pub(super) fn within(error: &object_store::Error, other: impl FnOnce(String) -> Self) -> Self {
        let chain: Vec<&(dyn Error + 'static)> =
            std::iter::successors(Some(error as &(dyn Error + 'static)), |error| (*error).source()).collect();
        if let Some(own) = chain.iter().find_map(|error| error.downcast_ref::<Self>()) {
            return own.clone();
        }
        let text = chain.last().map(ToString::to_string).unwrap_or_default();
        // A status that was passed on is followed by the response's body.
        let text: Vec<&str> = text.lines().next().unwrap_or_default().split(": ").take(2).collect();
        other(text.join(": "))
    }
}

/// A request with its response.
pub(super) struct Exchange<'a> {
    pub(super) responder: Responder,
    pub(super) server: &'a str,
    pub(super) method: &'a Method,
    pub(super) response: &'a Response<Bytes>,
}

impl Exchange<'_> {
    fn header(&self, name: &str) -> Option<&str> {
        self.response.headers().get(name)?.to_str().ok()
    }

    /// Whether the response is not from what stands in front of a store that is away.
    pub(super) fn is_from_service(&self) -> bool {
        self.response.status() != 404 || !self.code().is_empty()
    }

    /// Azure takes a deletion as a batch of one, and has its status in the body.
    fn status(&self) -> u16 {
        let is_batch = self.header("content-type").is_some_and(|it| it.starts_with("multipart/mixed"));
        let inner = || {
            String::from_utf8_lossy(self.response.body()).split_once("HTTP/1.1 ")?.1.get(..3)?.parse().ok()
        };
        (is_batch && self.method == Method::POST)
            .then(inner)
            .flatten()
            .unwrap_or(self.response.status().as_u16())
    }

    /// Empty if there is none.
    fn code(&self) -> String {
        let body = String::from_utf8_lossy(self.response.body());
        let json: Value = serde_json::from_str(&body).unwrap_or_default();
        let in_json = [&json["error"], &json["Code"], &json["code"], &json["error"]["status"]];
        let in_batch = || body.split_once("x-ms-error-code: ")?.1.lines().next();
        let code = element(&body, "Code")
            .or_else(|| self.header("x-ms-error-code"))
            .or_else(in_batch)
            .or_else(|| in_json.into_iter().find_map(Value::as_str));
        code.filter(|it| is_word(it)).unwrap_or_default().to_owned()
    }

    /// Whether a store's 200 has markup with one of these starts. No object begins so, and a part of one comes with 206.
    fn has_root(&self, starts: &[&str]) -> bool {
        let body = self.response.body();
        let start = String::from_utf8_lossy(&body[..body.len().min(ROOT_BYTES_MAX)]).to_lowercase();
        let root = start.strip_prefix("<?xml").and_then(|it| it.split_once("?>")).map_or(&*start, |it| it.1);
        self.responder == Responder::Store
            && self.response.status() == 200
            && starts.iter().any(|it| root.trim_start().starts_with(it))
    }

    fn is_web_page(&self) -> bool {
        let is_no_object = self.response.status().is_success()
            && self.header("content-type").is_some_and(|it| it.starts_with("text/html"))
            && self.header("etag").is_none()
            && (self.responder, self.method) == (Responder::Store, &Method::GET);
        is_no_object || self.has_root(&["<!doctype html", "<html"])
    }

    /// How far the responder's clock is from `now_ms`, if it tells.
    fn skew_ms(&self, now_ms: i64) -> Option<u64> {
        let date = jiff::fmt::rfc2822::parse(self.header("date")?).ok()?;
        Some(date.timestamp().as_millisecond().abs_diff(now_ms))
    }

    /// `Retry-After`, as seconds or as a date by the responder's clock.
    pub(super) fn retry_after(&self, now_ms: i64) -> Option<Duration> {
        let date_ms =
            |name| Some(jiff::fmt::rfc2822::parse(self.header(name)?).ok()?.timestamp().as_millisecond());
        let until_date = || Some(duration_of_ms(date_ms("retry-after")? - date_ms("date").unwrap_or(now_ms)));
        self.header("retry-after")?.trim().parse().ok().map(Duration::from_secs).or_else(until_date)
    }

    pub(super) fn check(&self, address: &Address, now_ms: i64) -> Result<(), Failure> {
        let (server, status) = (self.server, self.status());
        if self.is_web_page() {
            let why = format!(
                "{server} responded with a web page, so it is no store; check the endpoint and its port"
            );
            return Err(Failure::new(Class::PassingAfterSuccess, why));
        }
        // S3 reports an error in this way once it has begun its response.
        let is_late_error = self.has_root(&["<error>"]);
        if (200..300).contains(&status) && !is_late_error {
            return Ok(());
        }
        let code = self.code();
        let mut answer = Answer::of(self.responder, if is_late_error { 500 } else { status }, &code);
        let mut by = String::new();
        let skewed = Answer::of(Responder::Store, 403, "RequestTimeTooSkewed");
        match self.skew_ms(now_ms) {
            Some(ms)
                if ms > SKEW_MS_MAX
                    && matches!(status, 400 | 401 | 403)
                    && answer.class != Class::Passing =>
            {
                answer = skewed;
                by = format!(" by {}", print_duration(duration_of_ms((ms / 1_000 * 1_000).cast_signed())));
            }
            // The clocks agree, so the request was delayed, as on a machine that was suspended.
            Some(_) if answer == skewed => answer = Answer::of(self.responder, 408, ""),
            _ => {}
        }
        let body = String::from_utf8_lossy(self.response.body());
        let region =
            self.header("x-amz-bucket-region").or_else(|| element(&body, "Region")).filter(|it| is_word(it));
        let Answer { class, cause, remedy } = answer;
        let responded = format!("{server} responded to {} with {status} {code}", self.method);
        let text = format!("{cause}{by}: {}; {remedy}", responded.trim_end())
            .trim_end_matches("; ")
            .replace("{bucket}", &address.bucket)
            .replace("{region}", region.unwrap_or("REGION"))
            .replace("{keys}", key_variables(address.cloud));
        Err(Failure { class, text })
    }
}

pub(super) fn key_variables(cloud: Cloud) -> &'static str {
    match cloud {
        Cloud::S3 => "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE",
        Cloud::Google => "GOOGLE_APPLICATION_CREDENTIALS",
        Cloud::Azure => "AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY, or AZURE_STORAGE_CONNECTION_STRING",
    }
}

fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}

/// Only a short word is taken from a response, so that nothing that a server echoes can reach a message.
fn is_word(text: &str) -> bool {
    text.len() <= CODE_BYTES_MAX && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}
