//! The parameters of a request to STS, from its query or from its form.

use std::ops::RangeInclusive;

use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::policy::{POLICY_SYNTAX_LEVEL, Policy};

use crate::body::{verify, xml};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::limits;
use crate::ops::bucket_replication;
use crate::query::Query;

const SESSION_NAME_LEN: RangeInclusive<usize> = 2..=64;

#[derive(Debug)]
pub struct Parameters(Query);

impl Parameters {
    /// A presigned URL does not cover the body, so nothing is taken from there if the query has an action.
    pub async fn of(ctx: &Context, call: &mut Call) -> Result<Self, Error> {
        if call.query.has("Action") || call.query.has("X-Amz-Signature") {
            return Ok(Self(call.query.clone()));
        }
        // This request may be anonymous, so it must not reserve the memory of a whole XML document.
        let length = verify::announced_length(call)?;
        match length.ok_or_else(|| Error::new(Code::MissingContentLength))? {
            0 => return Err(missing("Action")),
            1..=limits::STS_BODY_BYTES_MAX => {}
            _ => return Err(Error::new(Code::MaxMessageLengthExceeded)),
        }
        let body = xml::bytes(ctx, call).await?;
        let form = str::from_utf8(&body).ok().and_then(Query::parse);
        form.map(Self).ok_or_else(|| invalid("The body must be a form in UTF-8."))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).filter(|value| !value.is_empty())
    }

    pub fn required(&self, name: &str) -> Result<&str, Error> {
        self.get(name).ok_or_else(|| missing(name))
    }

    /// AWS's SDKs require a `RoleArn`, so MinIO's clients send a placeholder such as
    /// `arn:xxx:xxx:xxx:xxxx`. A mistyped role is not taken for one: the session would have the
    /// user's permissions instead of the role's.
    pub fn names_role(&self) -> bool {
        let is_filler = |rest: &str| rest.bytes().all(|byte| b"x:".contains(&byte));
        self.get("RoleArn").is_some_and(|arn| !arn.strip_prefix("arn:").is_some_and(is_filler))
    }

    pub fn role(&self) -> Result<&str, Error> {
        let arn = self.required("RoleArn")?;
        bucket_replication::role_name(arn).ok_or_else(|| {
            invalid(format!(
                "{arn:?} names no role; write {}.",
                bucket_replication::role_of("NAME")
            ))
        })
    }

    pub fn session_name(&self) -> Result<Option<&str>, Error> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
        match self.get("RoleSessionName") {
            Some(name)
                if !SESSION_NAME_LEN.contains(&name.len()) || !name.bytes().all(is_plain) =>
            {
                Err(invalid("RoleSessionName has 2 to 64 letters, digits and _ + = , . @ -"))
            }
            name => Ok(name),
        }
    }

    pub fn duration_s(&self, allowed: RangeInclusive<u32>, default_s: u32) -> Result<u32, Error> {
        let Some(text) = self.get("DurationSeconds") else {
            return Ok(default_s.min(*allowed.end()));
        };
        text.parse().ok().filter(|seconds| allowed.contains(seconds)).ok_or_else(|| {
            let (least, most) = allowed.into_inner();
            invalid(format!("DurationSeconds must be between {least} and {most} for this session."))
        })
    }

    /// The session policy. Empty: there is none.
    pub fn policy(&self, ctx: &Context) -> Result<&str, Error> {
        // Without them the session could do more than its caller meant.
        if self.0.iter().any(|(name, _)| name.starts_with("PolicyArns.")) {
            return Err(invalid("There are no managed policies here; send a Policy instead."));
        }
        let Some(text) = self.get("Policy") else { return Ok("") };
        if text.len() > limits::SESSION_POLICY_BYTES_MAX {
            let most = limits::SESSION_POLICY_BYTES_MAX;
            let message = format!("The policy of a session has {most} bytes at most.");
            return Err(Error::with(Code::PackedPolicyTooLarge, message));
        }
        let is_upgraded = ctx.catalog.supports(IDENTITY_LEVEL);
        let check = |policy: Policy| {
            policy.check_new(is_upgraded)?;
            policy.check_syntax(ctx.catalog.supports(POLICY_SYNTAX_LEVEL))
        };
        match Policy::parse_of_user(text).and_then(check) {
            Ok(()) => Ok(text),
            Err(error) => Err(Error::with(Code::MalformedPolicyDocument, error.to_string())),
        }
    }
}

pub fn missing(name: &str) -> Error {
    invalid(format!("The request to STS must contain the parameter {name}."))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::with(Code::ValidationError, message.into())
}
