//! Addresses such as `s3://BUCKET/PREFIX`.

use std::fmt;
use std::path::Path;

use crate::error::BucketError;

/// Where a prefix has its tier.
pub const TIER_FOLDER: &str = "tiered";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Google,
    Azure,
}

const SCHEMES: [(Cloud, &str); 3] = [(Cloud::S3, "s3://"), (Cloud::Google, "gs://"), (Cloud::Azure, "az://")];

pub fn is_bucket(path: &Path) -> bool {
    SCHEMES.iter().any(|(_, scheme)| path.as_os_str().as_encoded_bytes().starts_with(scheme.as_bytes()))
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) cloud: Cloud,
    pub(crate) bucket: String,
    /// Without empty parts, and without a slash at either end.
    pub(crate) prefix: String,
}

impl Address {
    pub(crate) fn parse(path: &Path) -> Result<Self, BucketError> {
        let invalid = |why: &str| BucketError::Invalid(why.to_owned());
        let text = path.to_str().ok_or_else(|| invalid("the address is not UTF-8"))?;
        let found = SCHEMES.iter().find_map(|(cloud, scheme)| Some((*cloud, text.strip_prefix(scheme)?)));
        let (cloud, rest) = found.ok_or_else(|| invalid("s3://, gs:// or az:// is expected"))?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() || !bucket.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it)) {
            return Err(invalid(
                "the name of a bucket is expected, as in s3://BUCKET/PREFIX; the store's address and keys come from \
                 variables such as AWS_ENDPOINT_URL",
            ));
        }
        let parts: Vec<&str> = prefix.split('/').filter(|part| !part.is_empty()).collect();
        if parts.iter().any(|part| [".", ".."].contains(part) || part.contains(char::is_control)) {
            return Err(invalid("a prefix cannot have '.', '..' or control characters"));
        }
        Ok(Self { cloud, bucket: bucket.to_owned(), prefix: parts.join("/") })
    }

    /// The prefix above `path`, if that ends in `folder`.
    pub(crate) fn around<'p>(path: &'p Path, folder: &str) -> Result<Option<(&'p Path, Self)>, BucketError> {
        let is_inside = !Self::parse(path)?.prefix.is_empty() && path.ends_with(folder);
        path.parent().filter(|_| is_inside).map(|prefix| Ok((prefix, Self::parse(prefix)?))).transpose()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        write!(f, "{}{}{slash}{}", SCHEMES[self.cloud as usize].1, self.bucket, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slashes_do_not_matter_and_hosts_are_rejected() {
        let parse = |text| Address::parse(Path::new(text)).map(|address| address.to_string());
        assert_eq!(parse("s3://b//x/y z/").unwrap(), "s3://b/x/y z");
        assert_eq!(parse("az://b/").unwrap(), "az://b");
        for bad in ["s3://", "s3:///x", "s3://host:9000/b", "gs://key:secret@b", "s3://b/../c"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
