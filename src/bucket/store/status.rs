//! Turns the error responses of stores into causes and remedies.

use std::error::Error;

use bytes::Bytes;
use hyper::{Method, Response};
use klamm_types::{duration_of_ms, print_duration};

use crate::address::{Address, Cloud};
use crate::error::{BucketError, Part};

/// All three clouds reject a signature whose time is further off.
const SKEW_MS_MAX: u64 = 15 * 60_000;
const CODE_BYTES_MAX: usize = 60;

/// Passes the responses that mean something to `object_store`: success, no such object, and a condition that does not hold.
pub(super) fn check(
    address: &Address,
    server: &str,
    method: &Method,
    response: &Response<Bytes>,
    now_ms: i64,
) -> Result<(), BucketError> {
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    if response.status().is_success() {
        let is_page =
            header("content-type").is_some_and(|it| it.starts_with("text/html")) && header("etag").is_none();
        let why = || {
            format!("{server} responded with a web page, so it is no store; check the endpoint and its port")
        };
        return if is_page && method == Method::GET { Err(BucketError::Rejected(why())) } else { Ok(()) };
    }
    let status = response.status().as_u16();
    let body = String::from_utf8_lossy(response.body());
    let code = code_in(&body).unwrap_or_default();
    let responded = format!("{server} responded with {status} {code}").trim_end().to_owned();
    let bucket = &address.bucket;
    let date = header("date").and_then(|date| jiff::fmt::rfc2822::parse(date).ok());
    let skew_ms = date.map_or(0, |date| date.timestamp().as_millisecond().abs_diff(now_ms));
    let why = match (status, code) {
        (_, "NoSuchBucket" | "ContainerNotFound") => {
            format!("{server} has no bucket {bucket}; create it first")
        }
        (404, _) if method != Method::PUT || code == "NoSuchKey" => return Ok(()),
        (304 | 412, _) | (409, "BlobAlreadyExists") => return Ok(()),
        (416, _) => {
            // The caller knows the object.
            let (prefix, key, what) = (String::new(), String::new(), "is too short".to_owned());
            return Err(BucketError::Damaged { prefix, key, part: Part::Backup, what });
        }
        (501, _) => format!("{responded}; the store lacks a feature, probably conditional writes"),
        (408 | 409 | 429 | 500.., _) | (_, "RequestTimeout") => {
            return Err(BucketError::Unavailable(responded));
        }
        (400 | 401 | 403, _) if code == "RequestTimeTooSkewed" || skew_ms > SKEW_MS_MAX => {
            let skew = print_duration(duration_of_ms((skew_ms / 1_000 * 1_000) as i64));
            let by = if skew_ms > SKEW_MS_MAX { format!(" by {skew}") } else { String::new() };
            format!(
                "the clock of this machine differs from that of the store{by} ({responded}); set the clock"
            )
        }
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
            let region = header("x-amz-bucket-region").or_else(|| element(&body, "Region")).unwrap_or("…");
            format!("the bucket {bucket} is in another region ({responded}); set AWS_REGION={region}")
        }
        (_, "ExpiredToken" | "TokenRefreshRequired") => {
            format!("the session token has expired ({responded}); renew it")
        }
        (401, _)
        | (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" | "AuthenticationFailed") => {
            format!("the credentials are wrong ({responded}); check {}", key_variables(address.cloud))
        }
        (403, _) => format!(
            "access is denied ({responded} to {method}); check {}, and their permissions on the bucket {bucket}",
            key_variables(address.cloud)
        ),
        (407, _) => {
            "the proxy needs a login: give it in http_proxy, as in http://USER:PASSWORD@HOST:PORT".to_owned()
        }
        _ => format!("{responded} to {method}"),
    };
    Err(BucketError::Rejected(why))
}

pub(super) fn key_variables(cloud: Cloud) -> &'static str {
    match cloud {
        Cloud::S3 => "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE",
        Cloud::Google => "GOOGLE_APPLICATION_CREDENTIALS",
        Cloud::Azure => "AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY, or AZURE_STORAGE_CONNECTION_STRING",
    }
}

fn code_in(body: &str) -> Option<&str> {
    element(body, "Code")
}

/// Only a short word is taken, so that nothing that a server echoes can reach a message.
fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let (text, _) = body.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    let is_word = text.chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it));
    (is_word && text.len() <= CODE_BYTES_MAX).then_some(text)
}

/// The error that the connector has returned, or else the innermost one, which has no URL.
pub(super) fn cause_of(error: &object_store::Error) -> BucketError {
    let chain: Vec<&(dyn Error + 'static)> =
        std::iter::successors(Some(error as &(dyn Error + 'static)), |error| (*error).source()).collect();
    if let Some(own) = chain.iter().find_map(|error| error.downcast_ref::<BucketError>()) {
        return own.clone();
    }
    let text = chain.last().map(ToString::to_string).unwrap_or_default();
    // A status that was passed on is followed by the response's body.
    let text: Vec<&str> = text.lines().next().unwrap_or_default().split(": ").take(2).collect();
    BucketError::Rejected(format!("unexpected response ({}); check the endpoint", text.join(": ")))
}
