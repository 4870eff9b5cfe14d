//! Sends the retry headers that a workload has chosen, instead of the SDK's own.

use aws_sdk_s3::config::Intercept;
use aws_sdk_s3::error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::BeforeTransmitInterceptorContextMut;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;

use crate::operation::Attempt;

#[derive(Clone, Copy, Debug)]
pub struct AttemptHeaders(pub Attempt);

impl Intercept for AttemptHeaders {
    fn name(&self) -> &'static str {
        "AttemptHeaders"
    }

    /// The SDK sets both headers in this phase too, before the interceptors of an operation run.
    fn modify_before_transmit(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let Attempt { invocation, number } = self.0;
        let headers = context.request_mut().headers_mut();

        headers.insert("amz-sdk-invocation-id", format!("{invocation:032x}"));
        headers.insert("amz-sdk-request", format!("attempt={number}"));
        Ok(())
    }
}
