//! Retries the admin calls of `vaultaire tier evacuate`, so that the command survives the restart of a node.

use std::time::Duration;

use tokio::time::Instant;
use tonic::{Code, Status};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::grpc::method::Method;

use crate::client::{Client, Target, refused};

/// How long a call is repeated while nodes are restarted, and how often.
const RETRY_FOR: Duration = Duration::from_secs(600);
pub const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The node that is asked. It may be restarted meanwhile.
pub struct Node {
    target: Target,
    client: Option<Client>,
}

impl Node {
    pub fn new(target: Target) -> Self {
        Self { target, client: None }
    }

    pub async fn call<M: Method>(&mut self, request: &M) -> Result<M::Answer, Error> {
        self.call_unless_older(request).await?.ok_or_else(|| refused(Status::unimplemented("")))
    }

    /// Repeats a call until the node answers. `None`: its release does not know the call.
    pub async fn call_unless_older<M: Method>(
        &mut self,
        request: &M,
    ) -> Result<Option<M::Answer>, Error> {
        let until = Instant::now() + RETRY_FOR;
        loop {
            let error = match &self.client {
                None => match self.target.connect().await {
                    Ok(client) => {
                        self.client = Some(client);
                        continue;
                    }
                    Err(error) => error,
                },
                Some(client) => match client.try_call(request).await {
                    Ok(answer) => return Ok(Some(answer.into_inner())),
                    Err(status) if status.code() == Code::Unimplemented => return Ok(None),
                    Err(status) => {
                        let may_pass = matches!(
                            status.code(),
                            Code::Unavailable
                                | Code::Unknown
                                | Code::Aborted
                                | Code::Cancelled
                                | Code::ResourceExhausted
                                | Code::DeadlineExceeded
                        );
                        if !may_pass {
                            return Err(refused(status));
                        }
                        // After a restart the node may have another address.
                        self.client = None;
                        refused(status)
                    }
                },
            };
            if matches!(error, Error::Usage(_)) || Instant::now() > until {
                return Err(error);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
