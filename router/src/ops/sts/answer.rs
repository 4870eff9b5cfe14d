//! The XML of STS. Its errors have another shape than those of S3, and SDKs read no other.

use vaultaire_proto::row::role::Session;

use crate::access::principal::Principal;
use crate::auth::Secret;
use crate::error::Error;
use crate::error::code::Code;
use crate::http_date;
use crate::markup::Markup;
use crate::reply::{self, Reply};

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

/// The result of an action under construction. It has no `Debug`, since it may hold a secret.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct Answer {
    action: String,
    pub xml: Markup,
}

impl Answer {
    pub fn new(action: &str) -> Self {
        let mut xml = Markup::new();
        xml.open_in(&format!("{action}Response"), NAMESPACE).open(&format!("{action}Result"));
        Self { action: action.to_owned(), xml }
    }

    pub fn credentials(&mut self, access_key: &str, secret: &Secret, session: &Session) {
        self.xml.open("Credentials").element("AccessKeyId", access_key);
        self.xml
            .element("SecretAccessKey", secret.expose())
            .element("SessionToken", &session.token);
        self.xml.element("Expiration", &http_date::iso8601(session.expires)).close("Credentials");
    }

    pub fn assumed_role(&mut self, principal: &Principal<'_>) {
        self.xml.open("AssumedRoleUser").element("Arn", &principal.arn());
        self.xml.element("AssumedRoleId", &principal.user_id()).close("AssumedRoleUser");
    }

    pub fn finish(self, request: &str) -> Reply {
        let Self { action, mut xml } = self;
        xml.close(&format!("{action}Result")).open("ResponseMetadata");
        xml.element("RequestId", request).close("ResponseMetadata");
        xml.close(&format!("{action}Response"));
        reply::raw_xml(xml.finish())
    }
}

pub fn of_error(error: &Error, request: &str) -> Reply {
    let is_unknown = error.is(Code::InvalidAccessKeyId) || error.is(Code::InvalidToken);
    let code = if is_unknown { "InvalidClientTokenId" } else { error.code() };
    let side = if error.status().is_server_error() { "Receiver" } else { "Sender" };
    let mut xml = Markup::new();
    xml.open_in("ErrorResponse", NAMESPACE).open("Error").element("Type", side);
    xml.element("Code", code).element("Message", error.message()).close("Error");
    xml.element("RequestId", request).close("ErrorResponse");
    let mut reply = reply::raw_xml(xml.finish());
    *reply.status_mut() = error.status();
    reply.headers_mut().extend(error.headers().clone());
    reply
}
