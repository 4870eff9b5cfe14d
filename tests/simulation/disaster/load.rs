//! Clients who write and read, and operators who move objects, until they are told to stop.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::Site;
use crate::client::Clients;
use crate::history::History;
use crate::operator;

/// More generations of keys than clients use.
const GENERATIONS_MAX: u64 = 1_000_000;

pub struct Load {
    pub clients: Arc<Clients>,
    working: JoinSet<()>,
    calm: CancellationToken,
}

impl Load {
    /// Begins with the objects of this history.
    pub fn begin(site: &mut Site, history: History) -> Self {
        Self::begin_with(site, history, 0)
    }

    /// Begins with keys that nobody has used.
    pub fn begin_anew(site: &mut Site, former: &History) -> Self {
        let generation = site.clients.len() as u64 * GENERATIONS_MAX;
        Self::begin_with(site, History::after(former, &BTreeMap::new()), generation)
    }

    fn begin_with(site: &mut Site, history: History, generation: u64) -> Self {
        let Site { world, nodes, plan, .. } = site;
        let (world_of, in_parts) = (Arc::clone(world), plan.in_parts_permille);
        let clients = Clients::with_history(world_of, nodes.clone(), in_parts, history, generation);
        let (mut working, calm) = (JoinSet::new(), CancellationToken::new());
        for client in 1..=plan.clients {
            working.spawn(Arc::clone(&clients).run(client, world.dice.fork("client")));
        }
        // Others than those who worked before.
        let first = site.clients.len() as u32 * plan.operators;
        let (operators, dice) = (first..first + plan.operators, world.dice.fork("operator"));
        let sends = operator::run(Arc::clone(world), nodes.clone(), dice, operators, calm.clone());
        working.spawn(sends);
        site.clients.push(Arc::clone(&clients));
        Self { clients, working, calm }
    }

    /// Ends all work. The outcome of requests in progress stays unknown.
    pub async fn end(mut self) -> Arc<Clients> {
        self.calm.cancel();
        self.clients.abandon(&mut self.working).await;
        self.clients
    }
}
