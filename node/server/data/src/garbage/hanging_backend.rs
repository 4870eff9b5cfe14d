//! A backend that never answers deletions, like one behind a link that drops packets, and whose
//! `identify` fails after a while. Only compiled for tests.

use std::time::Duration;

use async_trait::async_trait;
use vaultaire_proto::BackendKey;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::error::Error;
use vaultaire_storage::layer::Layer;
use vaultaire_storage::space::Space;

/// How long `identify` takes to fail.
pub const FAILS_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct HangingBackend(pub Memory);

#[async_trait]
impl Layer for HangingBackend {
    fn inner(&self) -> &dyn Backend {
        &self.0
    }

    async fn delete(&self, _key: &BackendKey) -> Result<(), Error> {
        std::future::pending().await
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        Layer::identify(self).await.map(|()| None)
    }

    async fn identify(&self) -> Result<(), Error> {
        tokio::time::sleep(FAILS_AFTER).await;
        Err(Error::Unavailable {
            backend: self.0.id(),
            operation: "identify",
            subject: String::new(),
            source: "no answer".into(),
        })
    }
}
