//! Negotiation of API versions with a broker.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use klamm_protocol::ApiKey;
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;

use super::error::ConnectionError;

#[derive(Debug, Clone, Default)]
pub struct ApiVersions {
    ranges: BTreeMap<i16, RangeInclusive<i16>>,
    finalized_features: BTreeMap<String, (i16, i16)>,
}

impl ApiVersions {
    pub fn new(response: &ApiVersionsResponse) -> Self {
        let ranges = response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
        let features = response
            .finalized_features
            .iter()
            .map(|f| (f.name.to_string(), (f.min_version_level, f.max_version_level)));
        Self { ranges: ranges.collect(), finalized_features: features.collect() }
    }

    /// `None` if the broker does not support the API.
    pub fn range(&self, key: ApiKey) -> Option<RangeInclusive<i16>> {
        self.ranges.get(&key.key()).cloned()
    }

    /// Every API key the broker offers, ours or not, with its versions.
    pub fn ranges(&self) -> impl Iterator<Item = (i16, &RangeInclusive<i16>)> {
        self.ranges.iter().map(|(&key, range)| (key, range))
    }

    /// The cluster's finalized features: name, minimum level, maximum level.
    pub fn finalized_features(&self) -> impl Iterator<Item = (&str, i16, i16)> {
        self.finalized_features.iter().map(|(name, &(min, max))| (name.as_str(), min, max))
    }

    /// The highest version that both sides support, up to `at_most`.
    pub fn choose(&self, key: ApiKey, at_most: i16, peer: &Arc<str>) -> Result<i16, ConnectionError> {
        let ours = key.api().versions();
        let theirs = self.range(key);
        let common = theirs.as_ref().and_then(|theirs| {
            let highest = *ours.end().min(theirs.end()).min(&at_most);
            (highest >= *ours.start().max(theirs.start())).then_some(highest)
        });
        common.ok_or_else(|| ConnectionError::UnsupportedVersion {
            peer: Arc::clone(peer),
            api: key,
            theirs: theirs.map_or_else(|| "has none".to_owned(), |range| describe_range(&range)),
            ours: describe_range(&ours),
        })
    }
}

fn describe_range(range: &RangeInclusive<i16>) -> String {
    format!("has versions {} to {}", range.start(), range.end())
}
