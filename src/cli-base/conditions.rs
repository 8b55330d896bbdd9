//! `--where`: filters records by conditions, and counts the records that cannot be evaluated.

use klamm_query::{Query, QueryError};
use klamm_record::RecordRef;

use crate::exit::usage;
use crate::output::{Output, warn_directly};
use crate::schemas::Decoded;

/// Conditions that must all match.
#[derive(Debug, Default, Clone)]
pub struct Conditions {
    queries: Vec<Query>,
    /// Records whose value was not JSON.
    pub not_json: u64,
    has_reported: bool,
    has_warned_of_types: bool,
}

impl Conditions {
    pub fn compile(texts: &[String]) -> anyhow::Result<Self> {
        let compile =
            |text: &String| Query::compile(text).map_err(|why| usage(format!("'--where {text}': {why}")));
        Ok(Self { queries: texts.iter().map(compile).collect::<Result<_, _>>()?, ..Self::default() })
    }

    pub fn is_empty(&self) -> bool {
        self.queries.is_empty()
    }

    /// Whether all conditions match. A value that is not JSON does not match, and is counted.
    pub fn holds(
        &mut self,
        topic: &str,
        decoded: &Decoded,
        record: &RecordRef<'_>,
    ) -> Result<bool, QueryError> {
        let (printed, with_numbers) = (decoded.over(record), decoded.with_numbers(record));
        for query in &self.queries {
            let holds = match &with_numbers {
                Some(numbers) => {
                    holds_in_either(query, topic, [numbers, &printed], &mut self.has_warned_of_types)
                }
                None => query.test(topic, &printed),
            };
            match holds {
                Ok(true) => {}
                Err(QueryError::NotJson) => {
                    self.not_json += 1;
                    return Ok(false);
                }
                other => return other,
            }
        }
        Ok(true)
    }

    /// Warns about the non-JSON values seen since the last report.
    pub fn report(&mut self, output: &mut Output) {
        let more = if self.has_reported { " more" } else { "" };
        let left_out = match std::mem::take(&mut self.not_json) {
            0 => return,
            1 => format!("1{more} record whose value is"),
            count => format!("{count}{more} records whose values are"),
        };
        self.has_reported = true;
        output.warn(format_args!(
            "'--where' skipped {left_out} not JSON; '--schemas' decodes Avro and Protobuf"
        ));
    }

    /// Warns only the first time, for commands that follow a topic indefinitely.
    pub fn report_early(&mut self, output: &mut Output) {
        if !self.has_reported {
            self.report(output);
        }
    }
}

/// Tests a record with its decimals as numbers, or as it is printed if only that has the types that `query` expects.
fn holds_in_either(
    query: &Query,
    topic: &str,
    [with_numbers, printed]: [&RecordRef<'_>; 2],
    has_warned: &mut bool,
) -> Result<bool, QueryError> {
    let first = query.judge(topic, with_numbers)?;
    if first.has_expected_types {
        return Ok(first.holds);
    }
    let second = query.judge(topic, printed)?;
    if second.has_expected_types {
        return Ok(second.holds);
    }
    if first.holds != second.holds && !std::mem::replace(has_warned, true) {
        warn_directly(
            "'--where' may miss records: a condition expects other types than a record has, whether its decimals are \
             numbers or as printed; give each test its own '--where'",
        );
    }
    Ok(first.holds)
}
