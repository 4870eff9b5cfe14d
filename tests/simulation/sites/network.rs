//! The lines between the sites, and the clients that use them.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_data::region_clients::RegionClients;
use vaultaire_proto::region::{RegionAnswer, RegionCall, RegionRequest};
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::{Catalog, ClusterId};
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::region::{Payload, Region, RegionError};

use super::NAMES;
use crate::dice::Dice;
use crate::line::{Credentials, Line, Receiver};

pub struct Network {
    /// By sender and receiver.
    lines: BTreeMap<(usize, usize), Line>,
    receivers: Mutex<BTreeMap<usize, Receiver>>,
}

pub fn url(at: usize) -> String {
    format!("https://{}.invalid", NAMES[at])
}

impl Network {
    pub fn new(dice: &Dice) -> Self {
        let sites = || 0..NAMES.len();
        let pairs = sites().flat_map(|from| sites().map(move |to| (from, to)));
        let lines = pairs.map(|pair| (pair, Line::new(dice.fork("line")))).collect();

        Self { lines, receivers: Mutex::default() }
    }

    pub fn listen(&self, at: usize, receiver: Receiver) {
        self.receivers.lock().insert(at, receiver);
    }

    pub fn line(&self, from: usize, to: usize) -> &Line {
        &self.lines[&(from, to)]
    }

    pub fn cut(&self, one: usize, other: usize) {
        self.line(one, other).set_losses(1000, 0);
        self.line(other, one).set_losses(1000, 0);
    }

    pub fn heal(&self) {
        self.lines.values().for_each(|line| line.set_losses(0, 0));
    }

    /// The clients of one site for all others.
    pub fn clients(
        self: &Arc<Self>,
        from: usize,
        catalog: Arc<dyn Catalog>,
        cipher: Arc<SecretCipher>,
    ) -> RegionClients {
        let network = Arc::clone(self);
        let cluster = catalog.cluster().cluster;

        let connect = move |remote: &Remote| {
            let to = (0..NAMES.len()).find(|at| url(*at) == remote.url);
            let secret = cipher.decrypt_remote_secret(&remote.name, &remote.encrypted_secret)?;

            Ok(Arc::new(Client {
                network: Arc::clone(&network),
                from,
                to: to.expect("only sites are remotes"),
                cluster,
                credentials: Credentials {
                    access_key: remote.access_key.clone(),
                    secret: secret.expose().to_owned(),
                },
            }) as _)
        };
        RegionClients::new(catalog, Box::new(connect))
    }
}

struct Client {
    network: Arc<Network>,
    from: usize,
    to: usize,
    cluster: ClusterId,
    credentials: Credentials,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "the line from {} to {}", NAMES[self.from], NAMES[self.to])
    }
}

#[async_trait]
impl Region for Client {
    async fn ask(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<RegionAnswer, RegionError> {
        let receiver = self.network.receivers.lock()[&self.to].clone();
        let call = RegionCall { from: self.cluster, request };

        let line = self.network.line(self.from, self.to);
        line.ask(receiver, self.credentials.clone(), call, payload).await
    }

    async fn fetch(&self, _: RegionRequest) -> Result<ByteStream, RegionError> {
        unreachable!("only repair fetches, and no copy is damaged")
    }
}
