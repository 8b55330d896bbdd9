//! Protobuf schemas and records. The expected texts are what Confluent's registry 8.3.1 stores.

mod commands;
mod records;
mod schemas;

use klamm_schemas::protobuf::Document;

fn parsed(text: &str) -> Document {
    Document::parse(text, &[]).unwrap()
}

fn proto3(declarations: &str) -> Document {
    parsed(&format!("syntax = \"proto3\"; {declarations}"))
}
