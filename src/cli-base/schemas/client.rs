//! Chooses a schema registry, and sends it requests: over HTTP to one that is compatible with Confluent's, or to a directory's topic.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_client::admin::ConfigResource;
use klamm_client::{ClientConfig, Cluster, ConnectTo, HttpRequest, HttpResponse, TlsClient, Url};
use klamm_config::REGISTRY_URL;
use klamm_types::{Boxed, Clock, shell_word, without_login};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::directory::{SchemasTopic, log_directory_of};
use super::files::has_source_extension;
use super::formats::Formats;
use crate::args::{Connection, Target};
use crate::client_settings::RegistryProperties;
use crate::exit::usage;
use crate::output::Output;
use crate::runtime::Runtime;

/// Used if no registry is specified.
pub(crate) const DEFAULT_REGISTRY: &str = "http://localhost:8081";
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The schema registry's URL and credentials.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct RegistryArgs {
    /// Schema registry URL; 'auto' uses the one that the brokers advertise, or for decoding, a log directory's own schemas and the topics' formats [env: KLAMM_SCHEMAS]
    #[arg(long = "schemas", value_name = "URL", hide_short_help = true, help_heading = crate::args::CONNECTION_HEADING)]
    url: Option<String>,

    /// Authenticate to the schema registry; SOURCE supplies the password: file:PATH or env:VARIABLE
    #[arg(long = "schemas-user", value_name = "NAME=SOURCE", hide_short_help = true,
          help_heading = crate::args::CONNECTION_HEADING)]
    user: Option<String>,

    /// `USER:PASSWORD`, from the file of a named cluster.
    #[arg(skip)]
    login: Option<String>,

    /// Whether `auto` may find no registry.
    #[arg(skip)]
    is_optional: bool,
}

/// An error response from the registry.
#[derive(Debug, thiserror::Error)]
#[error("{message} ({code})")]
pub struct RegistryError {
    pub code: u64,
    message: String,
}

/// An error response without a registry's message, as from a proxy.
#[derive(Debug, thiserror::Error)]
#[error("schema registry {registry} responded with error {code}{remedy}")]
pub(super) struct OtherResponse {
    registry: String,
    pub(super) code: u64,
    remedy: &'static str,
}

impl RegistryError {
    /// A code is an HTTP status, or that followed by two digits.
    pub fn is_not_found(&self) -> bool {
        self.code == 404 || self.code / 100 == 404
    }
}

/// Does not connect until the first request.
#[derive(Clone)]
pub struct Registry(Source);

#[derive(Clone)]
enum Source {
    Server(Server),
    /// It only answers GET requests.
    Directory(Arc<SchemasTopic>),
}

#[derive(Clone)]
struct Server {
    url: Url,
    tls: Option<Arc<TlsClient>>,
    authorization: Option<String>,
    clock: Arc<dyn Clock>,
}

impl RegistryArgs {
    /// The URL from the flag or the environment.
    pub fn named(&self) -> Option<String> {
        self.url.clone().or_else(|| std::env::var("KLAMM_SCHEMAS").ok().filter(|url| !url.is_empty()))
    }

    /// Whether the command line names a registry by its URL.
    pub fn has_url_flag(&self) -> bool {
        self.url.as_deref().is_some_and(|url| url != "auto")
    }

    /// Whether the user asks for every record to be decoded. A URL in a file or in the environment only asks for those with an ID.
    pub fn asks_for_formats(&self) -> bool {
        self.url.is_some() || self.is_auto()
    }

    fn is_auto(&self) -> bool {
        self.named().as_deref() == Some("auto")
    }

    /// If there are `formats`, then `auto` has something to decode by, and needs no registry.
    #[must_use]
    pub fn beside(&self, formats: &Formats) -> Self {
        Self { is_optional: !formats.is_empty(), ..self.clone() }
    }

    /// Whether the flag, a properties file or the environment specifies a registry.
    pub fn is_specified(&self, connection: &Connection) -> bool {
        self.with_properties(connection).is_ok_and(|args| args.named().is_some())
    }

    fn with_properties(&self, connection: &Connection) -> anyhow::Result<Self> {
        Ok(self.or_of_file(connection.properties.registry(connection.named_cluster()?)?))
    }

    /// The registry of a properties file comes after the flag and before the environment. Its login is sent to no other.
    pub(super) fn or_of_file(&self, registry: Option<RegistryProperties>) -> Self {
        let Some(registry) = registry.filter(|_| self.url.is_none()) else { return self.clone() };
        Self { url: Some(registry.url), login: registry.login, ..self.clone() }
    }

    /// Applies a properties file, and replaces `auto` with the URL that the brokers advertise.
    pub async fn resolved(&self, connection: &Connection, output: &mut Output) -> anyhow::Result<Self> {
        let args = self.with_properties(connection)?;
        if !args.is_auto() {
            return Ok(args);
        }
        let url = advertised_url(&connection.cluster(output).await?).await?.ok_or_else(|| {
            usage(format!("'--schemas auto': no broker advertises a schema registry ({REGISTRY_URL}); specify one with '--schemas \
                 URL'"))
        })?;
        Ok(Self { url: Some(url), ..args })
    }

    /// Like [`Self::resolved`], but also uses the advertised URL if none is specified. For commands that need record
    /// fields.
    pub async fn resolved_or_advertised(
        &self,
        connection: &Connection,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        if self.is_specified(connection) || matches!(connection.target()?, Target::Dir(_)) {
            return self.resolved(connection, output).await;
        }
        // A user who may not describe the broker configuration gets the default.
        let url = advertised_url(&connection.cluster(output).await?).await.unwrap_or_default();
        Ok(Self { url, ..self.clone() })
    }

    /// Like [`Self::resolved_or_advertised`], but fails if the brokers cannot be asked.
    pub(super) async fn required(
        &self,
        connection: &Connection,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        if self.is_specified(connection) {
            return self.resolved(connection, output).await;
        }
        let url = advertised_url(&connection.cluster(output).await?).await.map_err(|error| {
            error.context("cannot ask the brokers for their schema registry, which '--schemas URL' can name")
        })?;
        Ok(Self { url, ..self.clone() })
    }

    /// The registry that decodes the records of `connection`: the specified one, or else that of its brokers or its directory.
    pub fn for_decoding(
        &self,
        connection: &Connection,
        config: &ClientConfig,
        runtime: &Runtime,
        output: &mut Output,
    ) -> anyhow::Result<Option<Registry>> {
        if let Target::Dir(dir) = connection.target()? {
            return self.with_properties(connection)?.for_directory(&dir, config).map(Some);
        }
        if self.is_optional && self.with_properties(connection)?.is_auto() {
            let url = runtime.block_on(async { advertised_url(&connection.cluster(output).await?).await })?;
            return url.map(|url| Self { url: Some(url), ..self.clone() }.registry(config)).transpose();
        }
        let found = runtime.block_on(self.resolved_or_advertised(connection, output))?;
        found.named().map(|_| found.registry(config)).transpose()
    }

    /// The specified registry, or else the schemas topic of a log directory. `dir` may also be one of its partitions or segments.
    pub fn for_directory(&self, dir: &Path, config: &ClientConfig) -> anyhow::Result<Registry> {
        let is_requested = match self.named().as_deref() {
            None => false,
            Some("auto") => true,
            Some(_) => return self.registry(config),
        };
        let dir = log_directory_of(dir);
        let topic = match SchemasTopic::new(&dir, is_requested) {
            Err(_) if self.is_optional => SchemasTopic::new(&dir, false)?,
            topic => topic?,
        };
        Ok(Registry(Source::Directory(Arc::new(topic))))
    }

    /// A client for the specified registry, or for [`DEFAULT_REGISTRY`].
    pub fn registry(&self, config: &ClientConfig) -> anyhow::Result<Registry> {
        let text = self.named().unwrap_or_else(|| DEFAULT_REGISTRY.to_owned());
        if !text.contains("://") && (Path::new(&text).exists() || has_source_extension(Path::new(&text))) {
            return Err(usage(format!(
                "'--schemas {text}': this is the URL of a registry; for a file, write '--schema {}'",
                shell_word(&text)
            )));
        }
        let url: Url =
            text.parse().map_err(|why| usage(format!("'--schemas {}': {why}", without_login(&text))))?;
        let url = config.client.connect_to.apply(url);
        let tls = if url.has_tls {
            Some(config.http_tls_client().map_err(|error| usage(error.to_string()))?)
        } else {
            None
        };
        let authorization = self.user.as_deref().map(basic_authorization).transpose()?;
        let of_cluster = self.login.as_ref().map(|login| format!("Basic {}", STANDARD.encode(login)));
        let authorization = authorization.or(of_cluster);
        Ok(Registry(Source::Server(Server {
            url,
            tls,
            authorization,
            clock: Arc::clone(&config.client.clock),
        })))
    }
}

/// The registry URL in the brokers' configuration.
async fn advertised_url(cluster: &Cluster) -> anyhow::Result<Option<String>> {
    for (broker, about) in &cluster.latest().brokers {
        let resource = ConfigResource::broker(*broker).only(&[REGISTRY_URL]);
        let described = cluster.describe_configs(Some(*broker), &[resource]).await?;
        if let Some(url) =
            described.iter().find_map(|configs| configs.value(REGISTRY_URL)).filter(|url| !url.is_empty())
        {
            return Ok(Some(at_host(url, &about.host)));
        }
    }
    Ok(None)
}

/// A registry that listens on a wildcard address is reached at its broker's host.
fn at_host(url: &str, host: &str) -> String {
    let host = if host.contains(':') { format!("://[{host}]:") } else { format!("://{host}:") };
    url.replacen("://0.0.0.0:", &host, 1).replacen("://[::]:", &host, 1)
}

fn basic_authorization(text: &str) -> anyhow::Result<String> {
    let wrong = || usage("'--schemas-user': NAME=file:PATH or NAME=env:VARIABLE is expected");
    let (name, source) = text.split_once('=').ok_or_else(wrong)?;
    let password = if let Some(path) = source.strip_prefix("file:") {
        crate::text_file::read(path.as_ref())?
    } else {
        let variable = source.strip_prefix("env:").ok_or_else(wrong)?;
        std::env::var(variable).map_err(|_| usage(format!("'--schemas-user': {variable} is not set")))?
    };
    Ok(format!("Basic {}", STANDARD.encode(format!("{name}:{}", password.trim_end_matches(['\r', '\n'])))))
}

/// Encodes `name` as one segment of a URL path.
pub fn percent_encode(name: &str) -> String {
    const ESCAPED: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(name, &ESCAPED).to_string()
}

impl Registry {
    /// Whether the URL selects the default context.
    pub(super) fn is_default_context(&self) -> bool {
        let Source::Server(server) = &self.0 else { return false };
        server.url.to_string().trim_end_matches('/').ends_with("/contexts/.")
    }

    fn directory(&self) -> Option<&SchemasTopic> {
        match &self.0 {
            Source::Server(_) => None,
            Source::Directory(topic) => Some(topic),
        }
    }

    /// See [`SchemasTopic::may_exist`].
    pub(super) fn may_have_schemas(&self) -> bool {
        self.directory().is_none_or(SchemasTopic::may_exist)
    }

    /// Whether it is a directory's topic that the user has not asked for, and that has no damage.
    pub fn is_unrequested(&self) -> bool {
        self.directory().is_some_and(SchemasTopic::is_unrequested)
    }

    /// Must precede the requests for a new ID, outside any runtime. Returns false for a directory without schemas.
    pub(super) fn catch_up(&self) -> anyhow::Result<bool> {
        self.directory().map_or(Ok(true), SchemasTopic::catch_up)
    }

    /// Returns the response body. An error response becomes a [`RegistryError`].
    pub fn request<'a>(
        &'a self,
        method: &'a str,
        path: &'a str,
        body: Option<&'a Value>,
    ) -> Boxed<'a, anyhow::Result<Value>> {
        Box::pin(async move {
            match &self.0 {
                Source::Server(server) => server.request(method, path, body).await,
                Source::Directory(topic) => topic.get(path).map_err(|error| {
                    RegistryError { code: error.code.into(), message: error.message }.into()
                }),
            }
        })
    }
}

impl Server {
    async fn request(&self, method: &str, path: &str, body: Option<&Value>) -> anyhow::Result<Value> {
        let mut fields = vec![("Accept", "application/vnd.schemaregistry.v1+json, application/json")];
        if let Some(authorization) = &self.authorization {
            fields.push(("Authorization", authorization));
        }
        let body = body.map(ToString::to_string).unwrap_or_default();
        if !body.is_empty() {
            fields.push(("Content-Type", "application/vnd.schemaregistry.v1+json"));
        }
        let question = HttpRequest { method, path, fields: &fields, body: body.as_bytes() };
        let outcome = self.url.send(&question, self.tls.as_ref(), RESPONSE_BYTES_MAX, &*self.clock).await;
        let HttpResponse { status, body, .. } = outcome.with_context(|| {
            format!(
                "request to schema registry {} failed; '--schemas URL' selects another registry, 'klamm registry' starts \
                 one, and {} maps its address to a tunnel's",
                self.url.describe(),
                ConnectTo::PROPERTY
            )
        })?;
        let response: Value = serde_json::from_slice(&body).unwrap_or(Value::Null);
        if (200..300).contains(&status) {
            return Ok(response);
        }
        let code = response.get("error_code").and_then(Value::as_u64).unwrap_or(u64::from(status));
        let remedy = if status == 401 {
            "; log in to the registry with '--schemas-user NAME=env:VARIABLE'"
        } else {
            ""
        };
        match response.get("message").and_then(Value::as_str) {
            Some(message) => Err(RegistryError { code, message: format!("{message}{remedy}") }.into()),
            None => Err(OtherResponse { registry: self.url.describe(), code, remedy }.into()),
        }
    }
}
