//! The client credentials grant at a token endpoint (RFC 6749, section 4.4).

use std::fmt::Write as _;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_security::oauthbearer::{IssuedToken, rejection_reason};
use klamm_security::{Secret, jwt};
use klamm_types::SystemClock;

use super::TokenError;
use crate::http::{Answer, Class, HttpError, HttpRequest, HttpResponse, Responder, Url};
use crate::tls::TlsClient;

const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub struct TokenEndpoint {
    pub url: Url,
    pub client_id: String,
    pub client_secret: Secret,
    pub scope: Option<String>,
    pub audience: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`. RFC 6749 requires it, but some providers do not decode the header.
    pub encodes_credentials: bool,
    /// For `https`: each has its own trusted authorities, and they are tried in turn.
    pub tls: Vec<Arc<TlsClient>>,
}

impl TokenEndpoint {
    /// A token and its lifetime in milliseconds, which is 0 if it is unknown. Blocks. An endpoint that `has_worked` is
    /// taken to be under maintenance, unless it rejects the client.
    pub(super) fn fetch(&self, now_ms: i64, has_worked: bool) -> Result<(Secret, i64), TokenError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let response = runtime.map_err(HttpError::Io).and_then(|runtime| runtime.block_on(self.send()));
        let HttpResponse { status, body, .. } = response.map_err(|error| {
            let why = format!("the token endpoint {} does not answer: {error}", self.url.without_query());
            if is_of_tls(&error) {
                TokenError::lasting(format!(
                    "{why}; https.ca.location names the authority of its certificate"
                ))
            } else {
                TokenError { why, is_transient: has_worked || !matches!(error, HttpError::NotHttp) }
            }
        })?;
        if !(200..300).contains(&status) {
            let reason = rejection_reason(&body, &self.client_secret);
            let code = reason.as_deref().and_then(|it| it.split(',').next()).unwrap_or_default();
            let is_transient = match Answer::of(Responder::CredentialService, status, code).class {
                Class::Passing => true,
                Class::PassingAfterSuccess => has_worked,
                _ => false,
            };
            let why = format!(
                "the token endpoint {} responded with status {status}{}",
                self.url.without_query(),
                reason.map(|it| format!(": {it}")).unwrap_or_default()
            );
            return Err(TokenError { why, is_transient });
        }
        let IssuedToken { token, lifetime_ms } = IssuedToken::of_json(&body).ok_or_else(|| TokenError {
            why: "the response of the token endpoint has no access_token".to_owned(),
            is_transient: has_worked,
        })?;
        // Brokers go by the claim. If that has passed already, this machine's clock is ahead.
        let claimed_ms = jwt::expiry_ms(&token).map(|expiry_ms| expiry_ms - now_ms).filter(|ms| *ms > 0);
        let lifetime_ms = lifetime_ms.into_iter().chain(claimed_ms).min();
        Ok((token, lifetime_ms.unwrap_or(0).max(0)))
    }

    async fn send(&self) -> Result<HttpResponse, HttpError> {
        let encoded =
            |text: &str| if self.encodes_credentials { form_encoded(text) } else { text.to_owned() };
        let login = format!("{}:{}", encoded(&self.client_id), encoded(self.client_secret.reveal()));
        let authorization = format!("Basic {}", STANDARD.encode(login));
        let mut body = "grant_type=client_credentials".to_owned();
        if let Some(scope) = &self.scope {
            let mut scope = form_encoded(scope);
            if !self.encodes_credentials {
                // Other clients send the scope as it is, so it may be encoded already.
                scope = scope.replace("%2B", "+").replace("%25", "%");
            }
            let _ = write!(body, "&scope={scope}");
        }
        if let Some(audience) = &self.audience {
            let _ = write!(body, "&audience={}", form_encoded(audience));
        }
        let fields = [
            ("Accept", "application/json"),
            ("Authorization", authorization.as_str()),
            ("Content-Type", "application/x-www-form-urlencoded"),
        ];
        let request = HttpRequest { method: "POST", path: "", fields: &fields, body: body.as_bytes() };
        let mut url = self.url.clone();
        url.uses_proxy = true;
        let clock = SystemClock::new();
        let mut all = self.tls.iter();
        loop {
            match url.send(&request, all.next(), RESPONSE_BYTES_MAX, &*clock).await {
                Err(error) if is_of_tls(&error) && all.len() > 0 => {}
                outcome => return outcome,
            }
        }
    }
}

fn form_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

fn is_of_tls(error: &HttpError) -> bool {
    matches!(error, HttpError::Io(error) if error.kind() == std::io::ErrorKind::InvalidData)
}
