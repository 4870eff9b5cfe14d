//! The clock of a run in which days pass. Nodes refuse signatures that are more than 15 minutes off,
//! so each request is signed again with this clock's time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sdk_s3::config::Intercept;
use aws_sdk_s3::error::BoxError;
use aws_sigv4::http_request::{
    PercentEncodingMode, SignableBody, SignableRequest, SigningSettings, UriPathNormalizationMode,
    sign,
};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::client::interceptors::context::BeforeTransmitInterceptorContextMut;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;

use crate::process::Ready;

/// Clones show the same time.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    ahead_s: Arc<AtomicU64>,
}

impl Clock {
    pub fn ahead_s(&self) -> u64 {
        self.ahead_s.load(Ordering::Relaxed)
    }

    pub fn advance(&self, time: Duration) {
        self.ahead_s.fetch_add(time.as_secs(), Ordering::Relaxed);
    }

    pub fn now(&self) -> SystemTime {
        SystemTime::now() + Duration::from_secs(self.ahead_s())
    }
}

#[derive(Debug)]
pub(super) struct Signer {
    key: Credentials,
    clock: Clock,
}

impl Signer {
    pub(super) fn new(ready: &Ready, clock: &Clock) -> Self {
        let key = Credentials::from_keys(&ready.access_key, &ready.secret_key, None);

        Self { key, clock: clock.clone() }
    }
}

impl Intercept for Signer {
    fn name(&self) -> &'static str {
        "Signer"
    }

    fn modify_before_transmit(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let request = context.request_mut();
        request.headers_mut().remove("authorization");
        request.headers_mut().remove("x-amz-date");

        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;

        let identity = self.key.clone().into();
        let params = SigningParams::builder().identity(&identity).region("us-east-1").name("s3");
        let params = params.time(self.clock.now()).settings(settings).build()?;

        let digest = request.headers().get("x-amz-content-sha256").ok_or("no payload digest")?;
        let body = SignableBody::Precomputed(digest.to_owned());
        let unsigned =
            SignableRequest::new(request.method(), request.uri(), request.headers().iter(), body)?;
        let signed = sign(unsigned, &params.into())?.into_parts().0;

        for (name, value) in signed.headers() {
            request.headers_mut().try_insert(name.to_owned(), value.to_owned())?;
        }
        Ok(())
    }
}
