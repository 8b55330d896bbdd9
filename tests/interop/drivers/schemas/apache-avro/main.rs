//! Reads records with the `apache-avro` crate: a line of JSON in, a line of JSON out. See `harness.py`, class `Driver`,
//! and `generated_values.py` for the form of the values.

use std::error::Error;

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value as Avro;
use num_bigint::BigInt;
use serde_json::{Value, json};

/// The magic byte and the schema id.
const PREFIX_BYTES: usize = 5;

fn neutral(value: Avro) -> Value {
    match value {
        Avro::Null => Value::Null,
        Avro::Boolean(value) => json!(value),
        Avro::Int(value) | Avro::Date(value) => json!(value),
        Avro::TimeMillis(value) => json!(i64::from(value) * 1000),
        Avro::TimestampMillis(value) | Avro::LocalTimestampMillis(value) => json!(value * 1000),
        Avro::Long(value)
        | Avro::TimeMicros(value)
        | Avro::TimestampMicros(value)
        | Avro::LocalTimestampMicros(value) => json!(value),
        Avro::Float(value) => neutral(Avro::Double(value.into())),
        Avro::Double(value) if value.is_nan() => json!("NaN"),
        Avro::Double(value) => json!(value.to_be_bytes()),
        Avro::Bytes(bytes) | Avro::Fixed(_, bytes) => json!(bytes),
        Avro::String(text) | Avro::Enum(_, text) => json!(text),
        Avro::Uuid(uuid) => json!(uuid.to_string()),
        Avro::Decimal(decimal) => json!(BigInt::from(decimal).to_string()),
        Avro::Union(index, value) => json!({ "branch": index, "value": neutral(*value) }),
        Avro::Array(items) => items.into_iter().map(neutral).collect(),
        Avro::Map(all) => all.into_iter().map(|(name, value)| (name, neutral(value))).collect(),
        Avro::Record(all) => all.into_iter().map(|(name, value)| (name, neutral(value))).collect(),
        other => json!(format!("{other:?}")),
    }
}

fn decode(line: &str) -> Result<Value, Box<dyn Error>> {
    let mut request: Value = serde_json::from_str(line)?;
    let schema = Schema::parse(&request["schema"])?;
    let reader = GenericDatumReader::builder(&schema).build()?;
    let mut values = Vec::new();
    for record in serde_json::from_value::<Vec<Vec<u8>>>(request["records"].take())? {
        let mut rest = &record[PREFIX_BYTES..];
        values.push(neutral(reader.read_value(&mut rest)?));
        if !rest.is_empty() {
            return Err("bytes follow the value".into());
        }
    }
    Ok(json!({ "values": values }))
}

fn main() {
    for line in std::io::stdin().lines().map_while(Result::ok) {
        println!("{}", decode(&line).unwrap_or_else(|error| json!({ "error": error.to_string() })));
    }
}
