//! The HTTP request of one attempt of a forked worker.

use bytes::Bytes;
use hyper::{Method, Request};
use vaultaire_proto::{ObjectKey, TimeMs, UserId};
use vaultaire_router::auth::Identity;

use crate::bootstrap::BUCKET_NAME;
use crate::history::Action;
use crate::{content, s3};

#[derive(Debug)]
pub struct WriteAttempt {
    pub action: Action,
    pub invocation: u64,
    pub number: u32,
    pub signed_at: TimeMs,
}

impl WriteAttempt {
    /// Whether the cluster must reject an attempt of the same call once this one has been executed.
    pub fn supersedes(&self, other: &Self) -> bool {
        other.number < self.number && other.signed_at.0 / 1000 < self.signed_at.0 / 1000
    }

    /// Signatures are checked against the real time, which would differ between two runs. So the
    /// request carries its sender's identity, as those of the console do.
    pub fn to_request<B: From<Bytes>>(&self, user: UserId, key: &ObjectKey) -> Request<B> {
        let (method, body) = match self.action.value() {
            Some(value) => (Method::PUT, content::whole(value)),
            None => (Method::DELETE, Bytes::new()),
        };
        let sender = Identity { user: Some(user), is_local: true, ..Identity::default() };

        let mut request = Request::builder()
            .method(method)
            .uri(format!("/{BUCKET_NAME}/{key}"))
            .extension(sender)
            .header("host", "localhost")
            .header("content-length", body.len())
            .header("x-amz-date", s3::amz_date(self.signed_at))
            .header("amz-sdk-invocation-id", format!("{:032x}", self.invocation))
            .header("amz-sdk-request", format!("attempt={}", self.number));
        if matches!(self.action, Action::Create(_)) {
            request = request.header("if-none-match", "*");
        }

        request.body(body.into()).expect("all parts are valid")
    }
}
