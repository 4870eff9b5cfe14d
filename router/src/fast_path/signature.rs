//! Verifies Signature Version 4 for a request that was sent exactly as it was signed, as SDKs send it. Nothing is
//! decoded or normalized: a request that would need that does not match here, and the s3s library checks it instead.

use std::borrow::Cow;
use std::time::UNIX_EPOCH;

use chrono::NaiveDate;
use http::header::{AUTHORIZATION, HeaderName};
use http::request::Parts;
use ring::digest::{SHA256, digest};
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::gate::authorization::{self, ALGORITHM, Authorization};
use crate::query::Query;
use crate::{call, limits, single_header};

const PAYLOAD: HeaderName = HeaderName::from_static("x-amz-content-sha256");
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// Credentials are kept in memory, and their signers choose the region.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// Room for most canonical requests.
const CANONICAL_BYTES: usize = 768;

/// The signature fields of a request, whose time is acceptable. The signature remains to be verified.
pub struct Claim<'request> {
    /// The access key, a slash and the scope.
    pub credential: &'request str,
    pub access_key: &'request str,
    /// The signed hash of the body, in hexadecimal digits. None: the body is not signed.
    pub body_hash: Option<[u8; 64]>,
    scope: &'request str,
    time: Cow<'request, str>,
    request_hash: [u8; 64],
    signature: &'request str,
}

/// The SigV4 signing key for one secret, day and region.
///
/// The fast path uses ring, whose SHA-256 is also vectorized on processors without SHA instructions.
pub struct SigningKey(hmac::Key);

impl<'request> Claim<'request> {
    /// The request must have passed the gate, which ensures that every significant header is signed.
    pub fn of(head: &'request Parts, query: &'request Query) -> Option<Self> {
        let skew_s = i64::from(limits::CLOCK_SKEW_SECONDS_MAX);
        let (signed, time, payload, lasts_s) = match query.get("X-Amz-Signature") {
            Some(_) if head.headers.contains_key(PAYLOAD) => return None,
            Some(signature) => {
                query.get("X-Amz-Algorithm").filter(|name| *name == ALGORITHM)?;
                let (credential, signed_headers) =
                    (query.get("X-Amz-Credential")?, query.get("X-Amz-SignedHeaders")?);
                let signed = Authorization { credential, signed_headers, signature };
                (
                    signed,
                    Cow::Borrowed(query.get("X-Amz-Date")?),
                    UNSIGNED,
                    query.get("X-Amz-Expires")?.parse().ok()?,
                )
            }
            None => {
                let signed =
                    authorization::parse(single_header::value(&head.headers, AUTHORIZATION)?)?;
                (
                    signed,
                    call::signing_time::of_headers(&head.headers)?,
                    single_header::value(&head.headers, PAYLOAD)?,
                    skew_s,
                )
            }
        };
        let Authorization { credential, signed_headers, signature } = signed;
        let (access_key, scope) = credential.split_once('/')?;
        let (day, region) = scope.strip_suffix("/s3/aws4_request")?.split_once('/')?;
        // s3s goes by the same clock.
        let age_s = i64::try_from(UNIX_EPOCH.elapsed().ok()?.as_secs()).ok()? - seconds(&time)?;
        let is_usual = (-skew_s..lasts_s).contains(&age_s)
            && credential.len() <= CREDENTIAL_BYTES_MAX
            && time.get(..8) == Some(day)
            && !region.contains('/');
        let is_hash =
            payload.bytes().fold(true, |all, byte| all & matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let body_hash = match payload {
            UNSIGNED => None,
            _ if is_hash => Some(payload.as_bytes().try_into().ok()?),
            _ => return None,
        };
        let request_hash =
            digits(digest(&SHA256, canonical(head, signed_headers, payload)?.as_bytes()).as_ref());
        is_usual.then_some(Self {
            credential,
            access_key,
            body_hash,
            scope,
            time,
            request_hash,
            signature,
        })
    }

    pub fn signing_key(&self, secret: &str) -> SigningKey {
        let keyed = |key: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, key);
        let derive = |key: hmac::Key, step: &str| keyed(hmac::sign(&key, step.as_bytes()).as_ref());
        SigningKey(self.scope.split('/').fold(keyed(format!("AWS4{secret}").as_bytes()), derive))
    }

    pub fn is_signed_with(&self, key: &SigningKey) -> bool {
        let mut mac = hmac::Context::with_key(&key.0);
        for line in [ALGORITHM, &*self.time, self.scope] {
            mac.update(line.as_bytes());
            mac.update(b"\n");
        }
        mac.update(&self.request_hash);
        digits(mac.sign().as_ref()).ct_eq(self.signature.as_bytes()).into()
    }
}

fn canonical(head: &Parts, signed_headers: &str, payload: &str) -> Option<String> {
    let pairs = head.uri.query().unwrap_or_default().split_terminator('&');
    let mut pairs: Vec<_> = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
    pairs.retain(|(name, _)| *name != "X-Amz-Signature");
    pairs.sort_by_key(|(name, _)| *name);
    let mut text = String::with_capacity(CANONICAL_BYTES);
    text.extend([head.method.as_str(), "\n", head.uri.path(), "\n"]);
    for (place, (name, value)) in pairs.into_iter().enumerate() {
        text.extend([if place == 0 { "" } else { "&" }, name, "=", value]);
    }
    for name in signed_headers.split(';') {
        text.extend(["\n", name, ":", single_header::value(&head.headers, name)?]);
    }
    text.extend(["\n\n", signed_headers, "\n", payload]);
    Some(text)
}

/// Reads `20130524T000000Z`.
fn seconds(time: &str) -> Option<i64> {
    let (day, clock) = time.strip_suffix('Z')?.split_once('T')?;
    let thirds = |text: &str, length| {
        let is_plain = text.len() == length && !text.starts_with('+');
        let number: u32 = text.parse().ok().filter(|_| is_plain)?;
        Some((number / 10_000, number / 100 % 100, number % 100))
    };
    let ((year, month, day), (hour, minute, second)) = (thirds(day, 8)?, thirds(clock, 6)?);
    let date = NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day)?;
    Some(date.and_hms_opt(hour, minute, second)?.and_utc().timestamp())
}

pub fn digits(hash: &[u8]) -> [u8; 64] {
    let mut digits = [0; 64];
    hex::encode_to_slice(hash, &mut digits).expect("a SHA-256 has 32 bytes");
    digits
}
