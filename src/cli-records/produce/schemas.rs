//! Decides whether `--schema` and `--key-schema` name a file or a registry's subject, and sets up their encoders.
//!
//! Serializers name subjects like files, as in `order.proto`, and a file's records get no schema ID. So a bare name is a file only
//! if there is no registry that could be meant.

use std::path::Path;

use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{
    Encoder, EncodingOptions, Registry, RegistryError, SchemaFile, Side, has_source_extension, is_number,
};
use klamm_client::ClientConfig;
use klamm_types::{shell_word, suggest};

use super::Args;
use crate::write::sender::Encoders;

/// The schemas of the key and the value, as far as they are known.
pub(super) struct Schemas<'a> {
    args: &'a Args,
    sides: [Option<Schema<'a>>; 2],
    /// Set once it is known which bare names are subjects.
    registry: Option<Registry>,
}

enum Schema<'a> {
    File(Encoder),
    Name(&'a str),
}

impl<'a> Schemas<'a> {
    /// Loads the paths and numbers, which cannot be subjects. That needs no cluster.
    pub(super) fn load(args: &'a Args) -> anyhow::Result<Self> {
        let load = |side, name: &'a Option<String>| match name.as_deref() {
            Some(name) if is_path(name) || is_number(name) => load_file(args, side, name).map(Some),
            name => Ok(name.map(Schema::Name)),
        };
        let sides = [load(Side::Key, &args.key_schema)?, load(Side::Value, &args.schema)?];
        Ok(Self { args, sides, registry: None })
    }

    /// Finds the registry, and loads the bare names that are files.
    pub(super) fn resolved(
        mut self,
        config: &ClientConfig,
        runtime: &Runtime,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        let args = self.args;
        if self.registry.is_some() || !self.sides.iter().any(|it| matches!(it, Some(Schema::Name(_)))) {
            return Ok(self);
        }
        let found = runtime.block_on(args.registry.resolved_or_advertised(&args.connection, output))?;
        let registry = found.registry(config)?;
        for (side, schema) in Side::BOTH.into_iter().zip(&mut self.sides) {
            // Without a specified or advertised registry, the one at the default address may still have the subject.
            if let Some(Schema::Name(name)) = *schema
                && found.named().is_none()
                && Path::new(name).exists()
                && !runtime.block_on(registry.may_have_version(name))
            {
                *schema = Some(load_file(args, side, name)?);
            }
        }
        Ok(Self { registry: Some(registry), ..self })
    }

    pub(super) fn encoders(
        self,
        config: &ClientConfig,
        runtime: &Runtime,
        output: &mut Output,
    ) -> anyhow::Result<Encoders> {
        let Self { args, sides: [key, value], registry } = self.resolved(config, runtime, output)?;
        let union_branches = args.union_branches;
        let encoder = |side: Side, schema| match (schema, &registry) {
            (Some(Schema::File(encoder)), _) => Ok(Some(encoder)),
            (Some(Schema::Name(subject)), Some(registry)) => {
                let topic_subject = args.topic().map(|topic| side.subject(topic));
                let options = EncodingOptions { message: message(args, side), union_branches, topic_subject };
                let encoder = runtime.block_on(Encoder::new(registry, subject, options));
                encoder.map(Some).map_err(|error| with_file_advice(error, side, subject))
            }
            _ => Ok(None),
        };
        Ok(Encoders { key: encoder(Side::Key, key)?, value: encoder(Side::Value, value)? })
    }
}

fn is_path(name: &str) -> bool {
    matches!(name, "." | "..") || ["./", "../", "/"].iter().any(|start| name.starts_with(start))
}

fn message(args: &Args, side: Side) -> Option<&str> {
    if side == Side::Key { args.key_message.as_deref() } else { args.message.as_deref() }
}

fn load_file<'a>(args: &Args, side: Side, name: &str) -> anyhow::Result<Schema<'a>> {
    let file = SchemaFile::load(side, Path::new(name), message(args, side))?;
    let encoder = Encoder::of_file(&file, args.union_branches)?;
    encoder.warn_of_doubts(&file);
    Ok(Schema::File(encoder))
}

/// Adds to the error about a subject that the user may have meant a file.
fn with_file_advice(error: anyhow::Error, side: Side, name: &str) -> anyhow::Error {
    let path = Path::new(name);
    let is_answered = error.downcast_ref::<RegistryError>().is_some();
    let is_missing = error.downcast_ref().is_none_or(RegistryError::is_not_found);
    let advice = if path.exists() && is_missing {
        let flag = format!("{} {}", side.schema_flag(), shell_word(format!("./{name}")));
        let register = suggest!("schemas register SUBJECT {}", name).without_target();
        let registering = if is_answered && path.is_file() {
            format!(", and {register} registers it")
        } else {
            String::new()
        };
        format!(
            "beside a registry, {name} is taken for a subject: '{flag}' encodes by the file, without a schema ID{registering}"
        )
    } else if has_source_extension(path) && is_missing {
        format!("there is no file {name} either")
    } else {
        return error;
    };
    anyhow::anyhow!("{}; {advice}", in_one_line(&error))
}
