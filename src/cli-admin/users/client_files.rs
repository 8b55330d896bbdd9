//! `--client-files`: writes a user's credentials into the properties files that `serve --user` writes too.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_client::files::{ClientCertificate, ClientEndpoints, ClientFiles, ClientLogin, ClientTls};
use klamm_config::SecurityProtocol;
use klamm_security::Mechanism;
use klamm_security::scram::Hash;
use klamm_storage::disk::{create_dir_with_mode, replace_with_mode};
use klamm_types::suggest;

/// Files that can be written once the user has the password. They have the address and the trusted certificates of this
/// command's own connection, and never its credentials.
pub(super) struct Planned {
    files: ClientFiles,
    endpoints: ClientEndpoints,
    tls: Option<ClientTls>,
    login: ClientLogin,
    /// The mechanism of this command, which the listener is known to accept.
    accepted: Mechanism,
    /// This command has a client certificate, so the listener probably requires one.
    needs_certificate: bool,
}

impl Planned {
    /// Checks all that can be checked before the password changes.
    pub(super) fn new(
        dir: &Path,
        login: ClientLogin,
        connection: &Connection,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        let config = connection.client_config(output)?;
        let (Target::Cluster(bootstrap), Some(own)) = (connection.target()?, &config.client.login) else {
            return Err(usage(
                "'--client-files' copies the address of a SASL listener from this command: connect to one with '-F FILE'",
            ));
        };
        if login.user.contains('/')
            || !ClientFiles::can_hold(&login.user)
            || !ClientFiles::can_hold(login.password.reveal())
        {
            return Err(usage(
                "'--client-files': the name and the password must not begin or end with white space, or contain a backslash \
                or a control character, and the name no slash",
            ));
        }
        let created = create_dir_with_mode(dir, 0o700);
        created.with_context(|| format!("cannot create {}", dir.display()))?;
        let has_tls = config.client.tls.is_some();
        let trusted = if has_tls { config.trusted_certificates()? } else { None };
        let authority = trusted.map(|trusted| write_authority(dir, &login.user, &trusted)).transpose()?;
        // `serve --tls` creates it if the listener requires one.
        let certificate = Some(dir.join("client.pem")).filter(|path| path.exists());
        let certificate = certificate.map_or(ClientCertificate::Unneeded, ClientCertificate::Own);
        Ok(Self {
            files: ClientFiles::of_user(dir, &login.user),
            endpoints: ClientEndpoints { bootstrap, protocol: SecurityProtocol::with(has_tls, true) },
            tls: authority.map(|authority| ClientTls { authority, certificate }),
            login,
            accepted: own.mechanism(),
            needs_certificate: has_tls && config.has_certificate(),
        })
    }

    /// `hashes` are the mechanisms for which the user has credentials.
    pub(super) fn write(&self, hashes: &[Hash], output: &mut Output) -> anyhow::Result<()> {
        let best =
            hashes.iter().copied().max_by_key(|hash| (Mechanism::Scram(*hash) == self.accepted, *hash));
        let login = best.map(|hash| (&self.login, hash));
        self.files.write(&self.endpoints, self.tls.as_ref(), login, replace_with_mode).with_context(
            || {
                format!(
                    "the password is set, but not saved: repeat with {}",
                    suggest!("users passwd {}", self.login.user)
                )
            },
        )?;
        output.info(format_args!(
            "wrote {} and {}",
            self.files.java.display(),
            self.files.librdkafka.display()
        ));
        if self.needs_certificate && !self.files.have_certificate() {
            output.warn(format_args!(
                "this command has a client certificate, and the files have none. If the listener requires one \
                (ssl.client.auth), user {} needs a certificate too: name it in {} (ssl.keystore.location) and {} \
                (ssl.certificate.location, ssl.key.location)",
                self.login.user,
                self.files.java.display(),
                self.files.librdkafka.display()
            ));
        }
        Ok(())
    }
}

/// Writes the trusted certificates to `ca.pem`, or beside it if that file has others.
fn write_authority(dir: &Path, user: &str, trusted: &str) -> anyhow::Result<PathBuf> {
    let packed = |pem: &str| pem.split_whitespace().collect::<String>();
    let mut path = dir.join("ca.pem");
    match fs::read_to_string(&path) {
        Ok(known) if packed(&known) == packed(trusted) => return Ok(path),
        _ if path.exists() => path = dir.join(format!("ca-{user}.pem")),
        _ => {}
    }
    replace_with_mode(&path, trusted, 0o644).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}
