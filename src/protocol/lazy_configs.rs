//! A DescribeConfigs response that builds each result only while that is encoded. A result takes ten times its encoded size, and a
//! request may name thousands of topics.

use crate::messages::describe_configs_response::{DescribeConfigsResponse, DescribeConfigsResult};
use crate::schema::Schema;
use crate::{AnyMessage, Encoder, Message as _, UnknownTags};

pub struct LazyConfigs<'a> {
    pub count: usize,
    /// The result with this index.
    pub result: &'a dyn Fn(usize) -> DescribeConfigsResult,
}

impl AnyMessage for LazyConfigs<'_> {
    fn schema(&self) -> &'static Schema {
        DescribeConfigsResponse::SCHEMA
    }

    fn write_fields(&self, encoder: &mut Encoder, version: i16) {
        let is_flexible = version >= DescribeConfigsResponse::FLEXIBLE_FROM;
        let results = Vec::from_iter((0..self.count).map(|index| (self.result, index)));
        encoder.throttle_time_ms(0);
        encoder.structs(is_flexible, version, &results, |(result, index), encoder, version| {
            result(*index).write(encoder, version);
        });
        encoder.unknown_tags(is_flexible, &UnknownTags::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode_to_bytes;

    #[test]
    fn it_is_encoded_like_the_whole_response() {
        let result = |index: usize| DescribeConfigsResult {
            resource_name: index.to_string().into(),
            ..Default::default()
        };
        let whole = DescribeConfigsResponse { results: (0..3).map(result).collect(), ..Default::default() };
        for version in DescribeConfigsResponse::VERSIONS {
            let lazy = encode_to_bytes(&LazyConfigs { count: 3, result: &result }, version);
            assert_eq!(lazy.unwrap(), encode_to_bytes(&whole, version).unwrap());
        }
    }
}
