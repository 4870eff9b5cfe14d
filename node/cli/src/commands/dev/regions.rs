//! `vaultaire dev --regions N`: clusters of one node on this machine, which replicate a bucket to each
//! other. They are joined by the calls that an operator makes, and only once: a later start leaves
//! remotes and rules as the user has changed them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::Serialize;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::settings::REGION;
use vaultaire_runtime::grpc::names::{BUCKETS, USERS};
use vaultaire_server::start::notify;

use super::cluster::{RunningNode, client, prepare, restarts, watch};
use super::node_files::{Member, create_disk_folder};
use super::{Args, USER, shell_quoted};
use crate::output::{Output, table};
use crate::process::run::Signals;

const NAMES: [&str; 3] = ["eu", "us", "ap"];

/// The default data directory, beside that of a single node.
pub const FOLDER: &str = "dev-regions";

/// Names the regions that replicate to each other already.
const JOINED_FILE: &str = "regions.json";

/// What `--json` prints when all regions are ready.
#[derive(Serialize)]
struct Ready<'ready> {
    s3_url: &'ready str,
    access_key: &'ready str,
    secret_key: &'ready str,
    bucket: &'ready str,
    /// What clients sign with, in all regions.
    region: &'ready str,
    data_dir: &'ready Path,
    pid: u32,
    regions: Vec<RegionReady<'ready>>,
}

#[derive(Serialize)]
struct RegionReady<'ready> {
    name: &'ready str,
    s3_url: &'ready str,
    admin_url: &'ready str,
    http_url: &'ready str,
    data_dir: &'ready Path,
    config: &'ready Path,
    log: &'ready Path,
    pid: u64,
}

/// Whether a directory was started with `--regions`.
pub fn are_in(path: &Path) -> bool {
    path.join(JOINED_FILE).exists()
}

/// Runs until a signal. The caller has locked the directory.
pub async fn run(
    path: &Path,
    args: &Args,
    credentials: &Credentials,
    signals: &mut Signals,
    output: Output,
) -> Result<(), Error> {
    let began = Instant::now();
    let restarts = restarts()?;
    let regions = tokio::select! {
        regions = start(path, args, credentials) => regions?,
        () = signals.wait() => return Err(Error::Problem("stopped by a signal before the regions were ready".to_owned())),
    };
    let ready = Ready {
        s3_url: regions.first().map_or("", |first| first.text("s3_url")),
        access_key: &credentials.access_key,
        secret_key: credentials.secret_key.expose(),
        bucket: &args.bucket,
        region: REGION,
        data_dir: path,
        pid: std::process::id(),
        regions: regions.iter().map(to_ready).collect(),
    };
    output.print(&ready, || text(&ready, began.elapsed()))?;
    notify::ready();
    watch(regions, signals, restarts).await;
    Ok(())
}

async fn start(
    path: &Path,
    args: &Args,
    credentials: &Credentials,
) -> Result<Vec<RunningNode>, Error> {
    let members = members(path, args.regions.unwrap_or_default());
    let file = path.join(JOINED_FILE);
    let mut joined: BTreeSet<String> = files::read_json(&file)?.unwrap_or_default();
    prepare(path, args, credentials, &members).await?;
    // A region whose folders were deleted is founded anew, and knows nothing of the others.
    for member in members.iter().filter(|member| !member.is_formed()) {
        joined.remove(&member.name());
        create_disk_folder(path, &member.name())?;
    }
    files::write_json(&file, &joined, Readers::Everyone)?;
    let regions = futures::future::try_join_all(members.into_iter().map(Member::start)).await?;
    let is_new = |region: &RunningNode| !joined.contains(&region.member.name());
    for region in regions.iter().filter(|region| is_new(region)) {
        create_bucket(region, &args.bucket).await?;
    }
    let pairs = regions.iter().flat_map(|from| regions.iter().map(move |to| (from, to)));
    let pairs: Vec<_> = pairs
        .filter(|(from, to)| from.member.number != to.member.number && (is_new(from) || is_new(to)))
        .collect();
    for (from, to) in &pairs {
        set_remote(from, to).await?;
    }
    for (from, to) in &pairs {
        replicate(from, to, &args.bucket).await?;
    }
    joined.extend(regions.iter().map(|region| region.member.name()));
    files::write_json(&file, &joined, Readers::Everyone)?;
    Ok(regions)
}

fn members(path: &Path, count: u16) -> Vec<Member> {
    let member = |(number, name): (u16, &'static str)| Member {
        number,
        region: Some(name),
        role: NodeRole::Voter,
        data_dir: path.join(name),
        config: path.join(format!("{name}.toml")),
        log: path.join(format!("{name}.log")),
        demo_calendar: None,
    };
    (1..=count).zip(NAMES).map(member).collect()
}

async fn create_bucket(region: &RunningNode, bucket: &str) -> Result<(), Error> {
    let client = client(region).await?;
    let name = format!("{BUCKETS}{bucket}");
    let found = client.try_call(&admin::GetBucketRequest { name: name.clone() }).await;
    match found.ok().and_then(|found| found.into_inner().bucket) {
        Some(found) if found.versioning() == admin::Versioning::Enabled => return Ok(()),
        // A start was interrupted between creating the bucket and enabling versioning. Only an empty one is deleted.
        Some(_) => {
            let request = admin::DeleteBucketRequest { name: name.clone(), ..Default::default() };
            client.call(request).await?;
        }
        None => {}
    }
    let (owner, versioning) = (format!("{USERS}{USER}"), admin::Versioning::Enabled.into());
    let request = admin::CreateBucketRequest { name, owner, versioning, ..Default::default() };
    client.call(request).await.map(drop)
}

/// Does what `vaultaire replication remote token` on `to` and `replication remote set` on `from` would do.
async fn set_remote(from: &RunningNode, to: &RunningNode) -> Result<(), Error> {
    let request = admin::CreateRemoteTokenRequest { name: from.member.name() };
    let admin::CreateRemoteTokenResponse { access_key, secret_key, authority } =
        client(to).await?.call(request).await?;
    let (name, url) = (to.member.name(), to.text("s3_url").to_owned());
    let request = admin::PutRemoteRequest {
        name,
        url,
        access_key,
        secret_key,
        authority,
        ..Default::default()
    };
    client(from).await?.call(request).await.map(drop)
}

/// Includes existing objects, for a region that is added after the others.
async fn replicate(from: &RunningNode, to: &RunningNode, bucket: &str) -> Result<(), Error> {
    let (bucket, remote) = (format!("{BUCKETS}{bucket}"), to.member.name());
    let request =
        admin::ReplicateBucketRequest { bucket, remote, existing: true, ..Default::default() };
    client(from).await?.call(request).await.map(drop)
}

fn to_ready(region: &RunningNode) -> RegionReady<'_> {
    RegionReady {
        name: region.member.region.unwrap_or_default(),
        s3_url: region.text("s3_url"),
        admin_url: region.text("admin_url"),
        http_url: region.text("http_url"),
        data_dir: &region.member.data_dir,
        config: &region.member.config,
        log: &region.member.log,
        pid: region.pid(),
    }
}

/// How another shell calls this program, which `cargo run` does not put on the path.
fn program() -> String {
    let called = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    match called.components().count() {
        1 => shell_quoted(&called),
        _ => shell_quoted(&std::env::current_exe().unwrap_or(called)),
    }
}

fn text(ready: &Ready<'_>, took: Duration) -> String {
    let Ready { access_key, secret_key, bucket, region, pid, regions, .. } = ready;
    let [eu, us, ..] = regions.as_slice() else { return String::new() };
    let rows = regions.iter().map(|one| {
        let (pid, log) = (one.pid.to_string(), one.log.display().to_string());
        vec![one.name.to_owned(), one.s3_url.to_owned(), one.http_url.to_owned(), pid, log]
    });
    let function = |RegionReady { name, s3_url, .. }: &RegionReady<'_>| {
        format!("  {name}() {{ aws --endpoint-url {s3_url} \"$@\"; }}")
    };
    format!(
        "Vaultaire is ready after {took:.2} s: {count} regions, which replicate the bucket {bucket} to each other

{table}

Paste this into another shell; the same key works in all regions:

  export AWS_ACCESS_KEY_ID={access_key}
  export AWS_SECRET_ACCESS_KEY={secret_key}
  export AWS_REGION={region}
{functions}

Write in eu, read in us:

  echo hello | eu s3 cp - s3://{bucket}/hello.txt
  {program} replication wait {bucket} --to us --data-dir {eu_dir}
  us s3 cp s3://{bucket}/hello.txt -

Kill eu, and fail over to us:

  kill -9 {eu_pid}
  echo again | us s3 cp - s3://{bucket}/hello.txt
  {program} replication status --data-dir {us_dir}

Restart eu, which then catches up:

  kill -USR1 {pid}
  {program} replication wait {bucket} --to eu --data-dir {us_dir}
  eu s3 cp s3://{bucket}/hello.txt -

Ctrl-C stops all regions. Stored data is kept.
",
        took = took.as_secs_f64(),
        count = regions.len(),
        table = table(&["REGION", "S3", "CONSOLE", "PID", "LOG"], rows),
        functions = regions.iter().map(function).collect::<Vec<_>>().join("\n"),
        program = program(),
        eu_dir = shell_quoted(eu.data_dir),
        us_dir = shell_quoted(us.data_dir),
        eu_pid = eu.pid,
    )
}
