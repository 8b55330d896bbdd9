//! Decrypts private keys in the schemes of OpenSSL and Java. The older ones are weak, but they protect only a local file,
//! and refusing to read it would not protect it better.

use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, KeyInit, KeyIvInit as _};
use des::{Des, TdesEde2, TdesEde3};
use md5::Md5;
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode as _, Tag, Tagged as _};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rc2::Rc2;
use sha1::{Digest as _, Sha1};

use super::jks::utf16;
use super::pem::DekInfo;

/// Java's limit. A file may be named at run time, and must not occupy a thread for hours.
const ITERATIONS_MAX: i32 = 5_000_000;

/// Takes the key, the initialization vector and the encrypted bytes.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecryptError {
    #[error("its private key is damaged")]
    Damaged,
    #[error("ssl.key.password does not decrypt its private key")]
    Password,
    #[error(
        "its private key is encrypted with {0}, which klamm does not support; convert it: openssl pkey -provider legacy \
        -provider default -in OLD -aes256 -out NEW"
    )]
    Scheme(String),
}

/// Decrypts an EncryptedPrivateKeyInfo.
pub(super) fn pkcs8(der: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let info = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| DecryptError::Damaged)?;
    let algorithm = &info.encryption_algorithm;
    let data = info.encrypted_data.as_bytes();
    let parameters = || {
        let decoded = algorithm.parameters.as_ref().and_then(|any| any.decode_as::<Pkcs12PbeParams>().ok());
        decoded.filter(|it| (1..=ITERATIONS_MAX).contains(&it.iterations)).ok_or(DecryptError::Damaged)
    };
    let by_pkcs12 = |cipher, key_bytes| Ok(pkcs12(cipher, key_bytes, &parameters()?, data, password));
    let unsupported = |name: &str| DecryptError::Scheme(name.to_owned());
    checked(match algorithm.oid.to_string().as_str() {
        "1.2.840.113549.1.5.13" => {
            let info = EncryptedPrivateKeyInfoRef::try_from(der)
                .map_err(|_| unsupported("a PBES2 cipher other than AES and triple DES"))?;
            info.decrypt(password).ok().map(|key| key.as_bytes().to_vec())
        }
        "1.2.840.113549.1.5.3" => md5_and_des(&parameters()?, data, password),
        "1.2.840.113549.1.12.1.1" | "1.2.840.113549.1.12.1.2" => return Err(unsupported("RC4")),
        "1.2.840.113549.1.12.1.3" => by_pkcs12(cbc::<TdesEde3>, 24)?,
        "1.2.840.113549.1.12.1.4" => by_pkcs12(cbc::<TdesEde2>, 16)?,
        "1.2.840.113549.1.12.1.5" => by_pkcs12(cbc::<Rc2>, 16)?,
        "1.2.840.113549.1.12.1.6" => by_pkcs12(cbc::<Rc2>, 5)?,
        "1.3.6.1.4.1.42.2.17.1.1" => jks(data, password),
        "1.3.6.1.4.1.42.2.19.1" => jceks(&parameters()?, data, password),
        other => return Err(unsupported(&format!("the scheme {other}"))),
    })
}

/// Decrypts a PEM block with a `DEK-Info` header. The key is OpenSSL's `EVP_BytesToKey` with one round of MD5.
pub(super) fn traditional(header: &DekInfo, data: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let (cipher, key_bytes): (Cipher, _) = match header.cipher.as_str() {
        "DES-CBC" => (cbc::<Des>, 8),
        "DES-EDE3-CBC" => (cbc::<TdesEde3>, 24),
        "AES-128-CBC" => (cbc::<Aes128>, 16),
        "AES-192-CBC" => (cbc::<Aes192>, 24),
        "AES-256-CBC" => (cbc::<Aes256>, 32),
        other => return Err(DecryptError::Scheme(other.to_owned())),
    };
    let salted = [password.as_bytes(), header.iv.get(..8).ok_or(DecryptError::Damaged)?].concat();
    let first = Md5::digest(&salted);
    let key = [first, Md5::new().chain_update(first).chain_update(&salted).finalize()].concat();
    checked(cipher(&key[..key_bytes], &header.iv, data))
}

/// One wrong password in 256 yields valid padding, but hardly any yields DER.
fn checked(decrypted: Option<Vec<u8>>) -> Result<Vec<u8>, DecryptError> {
    let is_der = |key: &Vec<u8>| AnyRef::from_der(key).is_ok_and(|any| any.tag() == Tag::Sequence);
    decrypted.filter(is_der).ok_or(DecryptError::Password)
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}

/// RFC 7292, appendix C.
fn pkcs12(
    cipher: Cipher,
    key_bytes: usize,
    with: &Pkcs12PbeParams,
    data: &[u8],
    password: &str,
) -> Option<Vec<u8>> {
    let derive = |kind, bytes| {
        derive_key_utf8::<Sha1>(password, with.salt.as_bytes(), kind, with.iterations, bytes).ok()
    };
    cipher(&derive(Pkcs12KeyType::EncryptionKey, key_bytes)?, &derive(Pkcs12KeyType::Iv, 8)?, data)
}

/// PBES1 of RFC 8018, the default of `openssl pkcs8` before version 1.1.
fn md5_and_des(with: &Pkcs12PbeParams, data: &[u8], password: &str) -> Option<Vec<u8>> {
    let first = Md5::digest([password.as_bytes(), with.salt.as_bytes()].concat());
    let derived = (1..with.iterations).fold(first, |hash, _| Md5::digest(hash));
    cbc::<Des>(&derived[..8], &derived[8..], data)
}

/// Java's `PBEWithMD5AndTripleDES`: each half of the salt is hashed with the password repeatedly.
fn jceks(with: &Pkcs12PbeParams, data: &[u8], password: &str) -> Option<Vec<u8>> {
    let round = |input: &[u8]| Md5::new().chain_update(input).chain_update(password).finalize();
    let derive = |half: &[u8]| (1..with.iterations).fold(round(half), |hash, _| round(&hash));
    let (left, right) = with.salt.as_bytes().split_at_checked(4)?;
    let derived = [derive(left), derive(right)].concat();
    cbc::<TdesEde3>(&derived[..24], &derived[24..], data)
}

/// A salt, the key XORed with a chain of SHA-1 hashes that starts from the salt, and a hash of the key.
fn jks(data: &[u8], password: &str) -> Option<Vec<u8>> {
    const HASH_BYTES: usize = 20;
    let (salt, rest) = data.split_first_chunk::<HASH_BYTES>()?;
    let (encrypted, check) = rest.split_last_chunk::<HASH_BYTES>()?;
    let password = utf16(password);
    let hash = |input: &[u8]| Sha1::new().chain_update(&password).chain_update(input).finalize();
    let stream = std::iter::successors(Some(hash(salt)), |previous| Some(hash(previous))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (hash(&key)[..] == *check).then_some(key)
}
