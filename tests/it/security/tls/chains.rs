//! Which keys and chains a client and a listener accept.

use std::path::Path;

use klamm_config::{
    ClientAuth, KeyStore, ListenerTls, Password, Source, TlsSettings, TlsVersion, TrustStore,
};
use klamm_net::tls::{TlsClient, TlsServer};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, GeneralSubtree,
    IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
};
use tokio::net::{TcpListener, TcpStream};

type Holder = CertifiedIssuer<'static, KeyPair>;

fn make(name: &str, issuer: Option<&Holder>, adjust: impl FnOnce(&mut CertificateParams)) -> Holder {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    adjust(&mut params);
    let key = KeyPair::generate().unwrap();
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

fn no_authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::ExplicitNoCa;
}

fn settings(chain: &[&Holder], trusted: &Holder) -> TlsSettings {
    let value = |key: &str| match key {
        "ssl.keystore.key" => Some(chain[0].key().serialize_pem()),
        "ssl.keystore.certificate.chain" => Some(chain.iter().map(|holder| holder.pem()).collect()),
        "ssl.truststore.certificates" => Some(trusted.pem()),
        _ => None,
    };
    TlsSettings::read(value).unwrap()
}

/// The errors of the server and of a client that connects to `shop.example`; empty for none.
async fn handshake(server: TlsSettings, client: &TlsSettings) -> (String, String) {
    let read = |path: &Path| std::fs::read(path);
    let listener = ListenerTls {
        settings: server,
        client_auth: ClientAuth::Required,
        principal_rules: None,
        allow_dn_changes: false,
        allow_san_changes: false,
    };
    let server = TlsServer::new(&listener, &read).unwrap();
    let client = TlsClient::new(client, &read).unwrap();
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tcp = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
    let (greeted, connected) =
        tokio::join!(server.greet(port.accept().await.unwrap().0), client.connect("shop.example", tcp));
    (
        greeted.err().map(|error| error.to_string()).unwrap_or_default(),
        connected.err().map(|error| error.to_string()).unwrap_or_default(),
    )
}

/// Why a client and a broker that trust `trusted` refuse `chain`; empty if they accept it.
async fn rejections(chain: &[&Holder], trusted: &Holder) -> [String; 2] {
    let other = make("shop.example", None, no_authority);
    let presenter = settings(chain, &other);
    let verifier = settings(&[&other], trusted);
    [handshake(presenter.clone(), &verifier).await.1, handshake(verifier, &presenter).await.0]
}

async fn assert_rejected(chain: &[&Holder], trusted: &Holder, word: &str) {
    let output = rejections(chain, trusted).await;
    assert!(output.iter().all(|why| why.contains(word)), "{word}: {output:?}");
}

#[tokio::test]
async fn a_peer_may_be_an_authority_but_keeps_the_limits_of_its_extensions() {
    let root = make("root", None, |_| ());
    assert_eq!(rejections(&[&make("shop.example", Some(&root), |_| ())], &root).await, ["", ""]);
    let signs_certificates =
        make("shop.example", Some(&root), |it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign]);
    assert_rejected(&[&signs_certificates], &root, "digitalSignature").await;
    let signs_code = make("shop.example", Some(&root), |it| {
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
    });
    assert_rejected(&[&signs_code], &root, "extended key usage").await;
    let last = make("last", Some(&root), |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    let below = make("below", Some(&last), |_| ());
    assert_rejected(&[&make("shop.example", Some(&below), |_| ()), &below, &last], &root, "pathlen").await;
}

#[tokio::test]
async fn any_extended_key_usage_allows_both_roles_unless_an_issuer_forbids_them() {
    let usage = |purpose| move |it: &mut CertificateParams| it.extended_key_usages = vec![purpose];
    let root = make("root", None, |_| ());
    let any = make("shop.example", Some(&root), usage(ExtendedKeyUsagePurpose::Any));
    assert_eq!(rejections(&[&any], &root).await, ["", ""]);
    let issuer = make("issuer", Some(&root), usage(ExtendedKeyUsagePurpose::CodeSigning));
    let any = make("shop.example", Some(&issuer), usage(ExtendedKeyUsagePurpose::Any));
    assert_rejected(&[&any, &issuer], &root, "-extfile").await;
}

#[tokio::test]
async fn a_wrong_host_is_reported_with_the_common_name() {
    let root = make("root", None, |_| ());
    let [by_client, _] = rejections(&[&make("localhost", Some(&root), no_authority)], &root).await;
    assert!(by_client.contains("its common name \"localhost\""), "{by_client}");
}

#[tokio::test]
async fn a_certificate_that_is_no_authority_signs_for_nobody_even_if_it_is_trusted() {
    let root = make("root", None, |_| ());
    let anna = make("anna", Some(&root), no_authority);
    let minted = make("shop.example", Some(&anna), |_| ());
    for trusted in [&root, &anna] {
        assert_rejected(&[&minted, &anna], trusted, "may not sign certificates").await;
    }
}

#[tokio::test]
async fn name_constraints_apply_to_a_host_in_the_common_name() {
    for (permitted, word) in [("example", ""), ("other.example", "name constraints")] {
        let permitted_subtrees = vec![GeneralSubtree::DnsName(permitted.to_owned())];
        let constraints = NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() };
        let root = make("root", None, |it| it.name_constraints = Some(constraints));
        let [by_client, _] = rejections(&[&make("shop.example", Some(&root), no_authority)], &root).await;
        assert!(
            by_client.contains(word) && by_client.is_empty() == word.is_empty(),
            "{permitted}: {by_client}"
        );
    }
}

#[tokio::test]
async fn files_of_openssl_and_keytool_serve_both_sides_in_both_versions() {
    let file =
        |name: &str| Source::File(Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/tls").join(name));
    for (certificates, key, trusted, version) in [
        ("p521.pem", "p521-des3.key", "p521-ca.pem", TlsVersion::V1_3),
        ("p521.pem", "p521-pbe.key", "p521-ca.pem", TlsVersion::V1_2),
        ("p521.pem", "p521-traditional.key", "p521.pem", TlsVersion::V1_3),
        ("keytool-ec.jks", "keytool-ec.jks", "keytool-ec.jks", TlsVersion::V1_2),
    ] {
        let password = Some(Password::new("sesame"));
        let key_store =
            KeyStore { certificates: file(certificates), key: file(key), password, key_password: None };
        let both = TlsSettings {
            key_store: Some(key_store),
            trust_store: Some(TrustStore { certificates: file(trusted), password: None }),
            versions: vec![version],
            ..TlsSettings::default()
        };
        assert_eq!(handshake(both.clone(), &both).await, (String::new(), String::new()), "{key}");
    }
}
