//! Sends `PutVersion` commands like a follower forwards them: to the peer port of the shard's
//! leader, with a member's certificate. The blobs belong to an epoch that is opened first, but
//! their bytes are never written, so the objects must not be read.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use vaultaire_benches::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::forward::LeaderClient;
use vaultaire_cluster::tables::Store as Tables;
use vaultaire_cluster::tables::meta::Meta;
use vaultaire_proto::command::{PutVersion, Target, shard_of};
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::{Attributes, Blob, Location};
use vaultaire_proto::row::{NodePhase, NodeRole, NodeRow};
use vaultaire_proto::state::key;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{
    BackendId, BlobKey, BucketId, ClusterId, Command, ETag, Entry, EpochId, GroupId, NodeId,
    ObjectKey, Operation, Preconditions, Rejection, RequestId, Response, TimeMs, UserId,
};

use crate::drive::Store;
use crate::follower::{Calls, LeaderConnection};

const COMMAND_LIFE_MS: u64 = 60_000;

/// A new bucket has a lower generation than this.
const GENERATIONS_MAX: u64 = 16;

const OWNER: UserId = UserId(1);

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The data directory of the member whose identity is used.
    #[arg(long)]
    data_dir: PathBuf,
    /// The cluster id, as 32 hexadecimal digits.
    #[arg(long)]
    cluster: String,
    /// The id of that member.
    #[arg(long)]
    node: u64,
    #[arg(long)]
    incarnation: u64,
    /// `NODE@HOST:PORT` of every member's peer port.
    #[arg(long = "member", required = true)]
    members: Vec<String>,
    /// The leader of each shard, in the order of the shards.
    #[arg(long = "leader", required = true)]
    leaders: Vec<u64>,
    #[arg(long)]
    bucket: u64,
    #[arg(long)]
    backend: u32,
    #[arg(long, value_enum, default_value_t = Calls::Together)]
    calls: Calls,
    /// The size of an encoded command, reached by padding its user metadata.
    #[arg(long, default_value_t = 300)]
    put_bytes: usize,
}

/// A shard, the connection to its leader, and the epoch for its blobs.
#[derive(Debug)]
struct Shard {
    group: GroupId,
    connection: LeaderConnection,
    generation: u32,
    epoch: EpochId,
}

#[derive(Debug)]
pub struct Cluster {
    node: NodeId,
    bucket: BucketId,
    bucket_generation: u64,
    backend: BackendId,
    attributes: Attributes,
    shards: Vec<Shard>,
    run: u64,
    /// The addresses of the members. They must stay open while the pool is used.
    _tables: (Tables, tempfile::TempDir),
}

impl Cluster {
    pub async fn open(args: &Args) -> Result<Self, Error> {
        let (cluster, node) = (ClusterId::parse(&args.cluster)?, NodeId(args.node));
        vaultaire_cluster::peer::install_tls_provider();
        let authority = Authority::open(&args.data_dir)?.ok_or("there is no authority")?;
        let pool = PeerPool::new(cluster, node, Some(authority.credentials(cluster, node)?));
        let folder = tempfile::tempdir()?;
        let tables = Tables::open(folder.path())?;
        let control = tables.table(GroupId::CONTROL)?;
        let rows = args.members.iter().map(|member| member_row(member));
        let rows = rows.collect::<Result<Vec<_>, Error>>()?;
        control.install(&Meta::default(), rows.into_iter().map(Ok))?;
        pool.follow(control);
        let peers = Arc::new(pool);
        let mut shards = Vec::new();
        for (group, leader) in (1..).map(GroupId).zip(&args.leaders) {
            let forward = LeaderClient { group, node, peers: peers.clone() };
            let connection = LeaderConnection::new(args.calls, NodeId(*leader), forward);
            shards.push(Shard::open(group, connection, node, args.incarnation).await?);
        }
        let mut opened = Self {
            node,
            bucket: BucketId(args.bucket),
            bucket_generation: 0,
            backend: BackendId(args.backend),
            attributes: Attributes::default(),
            shards,
            run: rand::random(),
            _tables: (tables, folder),
        };
        opened.find_generation().await?;
        opened.pad(args.put_bytes)?;
        Ok(opened)
    }

    /// Pads the commands to the size of those that they are compared with.
    fn pad(&mut self, put_bytes: usize) -> Result<(), Error> {
        let pair = |count| vec![("padding".to_owned(), "x".repeat(count))];
        self.attributes.user_metadata = pair(1);
        let more = put_bytes.saturating_sub(self.put_bytes()?);
        self.attributes.user_metadata = pair(more);
        Ok(())
    }

    /// Finds the generation of the bucket's configuration, which every command must name.
    async fn find_generation(&mut self) -> Result<(), Error> {
        for generation in 1..=GENERATIONS_MAX {
            self.bucket_generation = generation;
            match self.propose(u64::MAX - generation).await? {
                Response::Put(_) => return Ok(()),
                Response::Rejected(Rejection::StaleConfig) => {}
                other => return Err(format!("the first command was answered {other:?}").into()),
            }
        }
        Err("the generation of the bucket was not found".into())
    }

    async fn propose(&self, number: u64) -> Result<Response, Error> {
        let (shard, command) = self.command(number)?;
        shard.connection.ask(command).await
    }

    fn command(&self, number: u64) -> Result<(&Shard, Command), Error> {
        let key = ObjectKey::parse(&format!("commits/{:016x}/{number:012}", self.run))?;
        let group = shard_of(self.bucket, &key, u16::try_from(self.shards.len())?);
        let shard = &self.shards[usize::from(group.0) - 1];
        let copy = Location { backend: self.backend, key: shard.blob(self.node, number) };
        let put = Operation::PutVersion(PutVersion {
            target: Target { bucket: self.bucket, bucket_generation: self.bucket_generation, key },
            owner: OWNER,
            etag: ETag::whole(rand::random()),
            checksum: None,
            attributes: self.attributes.clone(),
            blob: Blob {
                size_bytes: 4096,
                crc64nvme: rand::random(),
                copies: vec![copy],
                blob_encryption: None,
                compression: None,
                block_checksums: Vec::new(),
            },
            condition: Preconditions::default(),
            digest: rand::random(),
        });
        Ok((shard, command(group, put)))
    }
}

impl Store for Cluster {
    async fn put(&self, number: u64) -> Result<(), Error> {
        match self.propose(number).await? {
            Response::Put(_) => Ok(()),
            other => Err(format!("a put was answered {other:?}").into()),
        }
    }

    /// The size of an entry with one command.
    fn put_bytes(&self) -> Result<usize, Error> {
        let (_, command) = self.command(0)?;
        Ok(Entry { stamped_at: TimeMs::default(), commands: vec![command] }.encode().len())
    }
}

impl Shard {
    /// Opens an epoch for the member, since the shard accepts no blob without one.
    async fn open(
        group: GroupId,
        connection: LeaderConnection,
        node: NodeId,
        incarnation: u64,
    ) -> Result<Self, Error> {
        let open = Operation::OpenEpoch { node, incarnation };
        match connection.ask(command(group, open)).await? {
            Response::EpochOpened { epoch, generation } => {
                Ok(Self { group, connection, generation, epoch })
            }
            other => Err(format!("shard {group} opened no epoch: {other:?}").into()),
        }
    }

    fn blob(&self, node: NodeId, seq: u64) -> BlobKey {
        let Self { group, generation, epoch, .. } = *self;
        BlobKey { generation, shard: group, node, epoch, seq, form: BlobForm::Single }
    }
}

fn command(group: GroupId, operation: Operation) -> Command {
    let not_after = now().plus_ms(COMMAND_LIFE_MS);
    Command { group, request: RequestId(rand::random()), not_after, operation }
}

fn now() -> TimeMs {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn member_row(member: &str) -> Result<(bytes::Bytes, bytes::Bytes), Error> {
    let (id, address) = member.split_once('@').ok_or("a member is NODE@HOST:PORT")?;
    let row = NodeRow {
        id: NodeId(id.parse()?),
        name: id.to_owned(),
        incarnation: 1,
        address: address.to_owned(),
        role: NodeRole::Voter,
        phase: NodePhase::Member,
        zone: String::new(),
        region: String::new(),
    };
    Ok((key::node(row.id).into(), row.encode().into()))
}
