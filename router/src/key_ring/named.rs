//! Caches the decrypted *named* keys, which clients select by name with SSE-KMS. A key manager decrypts each one, and
//! is asked again every minute, so a key stops working soon after the manager revokes it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::{Catalog, Consistency};
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::auth::Secrets;
use crate::error::{Error, map};

/// How long a node keeps using a key after its key manager has stopped decrypting it.
pub const KEPT_FOR: Duration = Duration::from_secs(60);

/// How long a failure to decrypt a key is cached.
const REFUSED_FOR: Duration = Duration::from_secs(1);

/// The outcome of the last attempt, and its expiry. Requests wait for each other, so that the key manager
/// is asked once for all of them.
type Slot = tokio::sync::Mutex<Option<(Result<MasterKey, Error>, Instant)>>;

#[derive(Debug)]
pub struct NamedKeys {
    catalog: Arc<dyn Catalog>,
    secrets: Arc<dyn Secrets>,
    slots: Mutex<BTreeMap<u32, Arc<Slot>>>,
}

impl NamedKeys {
    pub fn new(catalog: Arc<dyn Catalog>, secrets: Arc<dyn Secrets>) -> Self {
        Self { catalog, secrets, slots: Mutex::default() }
    }

    /// The current key with this name.
    pub async fn by_name(&self, name: &str) -> Result<MasterKey, Error> {
        let row = self.rows(Some(name.to_owned())).await?.pop();
        let why = "create it with `vaultaire encryption key create`";
        self.by_number(
            row.ok_or_else(|| map::no_such_named_key(&format!("{name:?}; {why}")))?.number,
        )
        .await
    }

    /// The key that a blob names.
    pub async fn by_number(&self, number: u32) -> Result<MasterKey, Error> {
        let slot = Arc::clone(self.slots.lock().entry(number).or_default());
        let mut last = slot.lock().await;
        if let Some((outcome, _)) = last.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return outcome.clone();
        }
        let outcome = self.open(number).await;
        let lasts = if outcome.is_ok() { KEPT_FOR } else { REFUSED_FOR };
        *last = Some((outcome.clone(), Instant::now() + lasts));
        outcome
    }

    pub(super) async fn is_lost(&self, number: u32) -> Result<bool, Error> {
        let Err(error) = self.by_number(number).await else { return Ok(false) };
        let exists = self.rows(None).await?.iter().any(|row| row.number == number);
        if exists { Err(error) } else { Ok(true) }
    }

    pub(crate) async fn row(&self, number: u32) -> Result<NamedKey, Error> {
        let row = self.rows(None).await?.into_iter().find(|row| row.number == number);
        let why = "restore it from an export with `vaultaire encryption import`";
        row.ok_or_else(|| map::no_such_named_key(&format!("{number}; {why}")))
    }

    async fn open(&self, number: u32) -> Result<MasterKey, Error> {
        let row = self.row(number).await?;
        Ok(MasterKey::new(number, self.secrets.open_named_key(&row).await?))
    }

    async fn rows(&self, name: Option<String>) -> Result<Vec<NamedKey>, Error> {
        match queries::knows_roles(&*self.catalog).await? {
            true => Ok(queries::named_keys(&*self.catalog, Consistency::Linearizable, name).await?),
            false => Ok(Vec::new()),
        }
    }
}
