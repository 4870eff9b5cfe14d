//! `vaultaire dev`: one node with everything embedded. It creates credentials, a bucket, and three
//! local directories as backends; then it is the same node as `server`.

mod calendar;
mod adoption_demo;
mod cluster;
pub mod demo;
mod node_files;
mod regions;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use vaultaire_cluster::data_dir::discovery::{self, Announcement};
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::memory;
use vaultaire_runtime::config::settings::{FirstUser, REGION, Tls};
use vaultaire_server::start::node::Node;
use vaultaire_server::start::notify;
use vaultaire_server::start::stopwatch::Timing;

use crate::commands::dev::adoption_demo::AdoptionDemo;
use crate::commands::dev::calendar::Calendar;
use crate::commands::dev::demo::Demo;
use crate::dev_directory::{BACKENDS_FOLDER, CREDENTIALS_FILE, is_of_server, settings};
use crate::output::Output;
use crate::process::run::{Overrides, Signals, run_until_stopped, start};

const USER: &str = "dev";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The data directory [default: $XDG_DATA_HOME/vaultaire/dev, or dev-regions with --regions].
    #[arg(long, env = "VAULTAIRE_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Serve S3 over TLS, with a generated certificate authority.
    #[arg(long)]
    tls: bool,
    /// The bucket to create on first start.
    #[arg(long, default_value = "dev")]
    bucket: String,
    /// Use this access key instead of a generated one. Requires --secret-key-file.
    #[arg(long, env = "VAULTAIRE_ACCESS_KEY", requires = "secret_key_file")]
    access_key: Option<String>,
    /// A file containing the secret key for --access-key.
    #[arg(long, env = "VAULTAIRE_SECRET_KEY_FILE", requires = "access_key")]
    secret_key_file: Option<PathBuf>,
    /// The number of voting nodes. Each runs in its own process.
    #[arg(long, default_value_t = 1)]
    nodes: u16,
    /// The number of additional non-voting nodes (Raft learners).
    #[arg(long, default_value_t = 0)]
    learners: u16,
    /// The number of additional gateways, which serve S3 but store no data.
    #[arg(long, default_value_t = 0)]
    gateways: u16,
    /// Run 2 or 3 single-node clusters (eu, us, ap) that replicate the bucket to each other.
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=3))]
    #[arg(conflicts_with_all = ["nodes", "learners", "gateways", "tls", "demo"])]
    regions: Option<u16>,
    /// Run a tiering demo that simulates 60 days of traffic in two minutes.
    #[arg(long, conflicts_with = "tls")]
    demo: bool,
    /// Add an archive tier to the demo. Archived objects must be restored before they are read.
    #[arg(long, requires = "demo")]
    archives: bool,
    /// Run a two-minute demo that adopts, tiers and unadopts a bucket at a simulated provider.
    #[arg(long, conflicts_with_all = ["nodes", "learners", "gateways", "regions", "demo"])]
    demo_adopt: bool,
    #[command(flatten)]
    overrides: Overrides,
}

impl Args {
    fn is_cluster(&self) -> bool {
        self.nodes != 1 || self.learners != 0 || self.gateways != 0
    }
}

/// The content of the credentials file, which is created once.
#[derive(Serialize, Deserialize)]
struct Stored {
    access_key: String,
    secret_key: String,
}

/// What `--json` prints when the node is ready.
#[derive(Serialize)]
struct Ready<'ready> {
    s3_url: &'ready str,
    access_key: &'ready str,
    secret_key: &'ready str,
    bucket: &'ready str,
    region: &'ready str,
    admin_url: &'ready str,
    http_url: &'ready str,
    data_dir: &'ready Path,
    pid: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_file: Option<&'ready Path>,
}

/// Runs until a signal.
pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let began = Instant::now();
    let mut signals = Signals::listen()?;
    let path = match &args.data_dir {
        Some(path) => files::absolute(path)?,
        // Most users have tried a single node before, whose directory cannot be reused for a region.
        None if args.regions.is_some() => {
            discovery::default_data_dir()?.with_file_name(regions::FOLDER)
        }
        None => discovery::default_data_dir()?,
    };
    // Check everything before any file is created, so that a bad address or key leaves no trace.
    if args.demo && args.overrides.no_access_log {
        let why = "--demo requires the access log; remove --no-access-log";
        return Err(Error::Usage(why.to_owned()));
    }
    let mut settings = settings(&path, args.archives);
    settings.tls = if args.tls { Tls::Own } else { Tls::Off };
    settings.first.buckets = vec![args.bucket.clone()];
    let memory = std::env::var(memory::VARIABLE).ok().filter(|text| !text.is_empty());
    settings.memory_bytes = memory::settle(None, memory.as_deref())?;
    settings.first.user = credentials_from_args(&args)?.map(first_user);
    args.overrides.clone().apply(&mut settings)?;
    settings.check()?;
    let s3_ip = settings.s3_addr.ip();
    if args.regions.is_some() && !s3_ip.is_loopback() && !s3_ip.is_unspecified() {
        let why =
            "with --regions, clusters connect without TLS, so --s3-addr must include 127.0.0.1";
        return Err(Error::Usage(why.to_owned()));
    }
    let data_dir = DataDir::lock(&path)?;
    if (args.demo || args.demo_adopt) && data_dir.identity()?.is_some() {
        return Err(demo::existing_node_error(&path));
    }
    refuse_other_kind(&path, &data_dir, &args)?;
    if is_of_server(&path) {
        return Err(Error::Usage(format!(
            "{} belongs to `vaultaire server`, whose backends `dev` would report as lost; start that server, or choose another --data-dir",
            path.display()
        )));
    }
    let credentials = match &settings.first.user {
        Some(user) => user.credentials.clone(),
        None => credentials(&path)?,
    };
    if args.regions.is_some() {
        return regions::run(&path, &args, &credentials, &mut signals, output).await;
    }
    if args.is_cluster() {
        return cluster::run(&path, &args, &credentials, &mut signals, output).await;
    }
    settings.first.user = Some(first_user(credentials.clone()));
    let is_demo = args.demo || args.demo_adopt;
    let calendar = is_demo.then(|| Calendar::create(&path, args.demo)).transpose()?;
    if let Some(calendar) = &calendar {
        settings.follow_demo(calendar.file());
    }
    let backends = path.join(BACKENDS_FOLDER);
    files::create_private_dir(&backends)
        .map_err(|source| Error::file("create", &backends, source))?;
    let node = start(data_dir, settings, &mut signals).await?;
    print_ready(&node, &credentials, &args.bucket, began.elapsed(), output)?;
    crate::client::sign_in::welcome(&path, output).await;
    notify::ready();
    let demo = calendar.map(|calendar| {
        if args.demo_adopt {
            return tokio::spawn(AdoptionDemo { calendar, data_dir: path }.run());
        }

        let demo = Demo {
            calendar,
            s3_urls: vec![node.announcement().s3_url.clone()],
            region: REGION.to_owned(),
            bucket: args.bucket.clone(),
            credentials,
            data_dir: path,
            http_url: node.announcement().http_url.clone(),
            archives: args.archives,
        };
        tokio::spawn(demo.run())
    });
    let stopped = run_until_stopped(node, signals).await;
    if let Some(demo) = demo {
        demo.abort();
    }
    stopped
}

/// A directory holds a single node, a cluster or regions, and cannot change to another kind.
fn refuse_other_kind(path: &Path, data_dir: &DataDir, args: &Args) -> Result<(), Error> {
    let has_regions = args.regions.is_some();
    let why = if (has_regions || args.is_cluster()) && data_dir.identity()?.is_some() {
        "a single node already;"
    } else if has_regions && cluster::is_in(path) {
        "a cluster already;"
    } else if !has_regions && regions::are_in(path) {
        "regions; start them with --regions, or"
    } else {
        return Ok(());
    };
    let path = path.display();
    Err(Error::Usage(format!("{path} has {why} choose another directory with --data-dir")))
}

fn first_user(credentials: Credentials) -> FirstUser {
    FirstUser { name: USER.to_owned(), credentials }
}

fn credentials_from_args(args: &Args) -> Result<Option<Credentials>, Error> {
    let (Some(access_key), Some(file)) = (&args.access_key, &args.secret_key_file) else {
        return Ok(None);
    };
    let text = std::fs::read_to_string(file).map_err(|source| Error::file("read", file, source))?;
    let secret_key = Secret::new(text.trim());
    Ok(Some(Credentials { access_key: access_key.clone(), secret_key }))
}

/// The credentials of this data directory, generated at its first start.
fn credentials(path: &Path) -> Result<Credentials, Error> {
    let file = path.join(CREDENTIALS_FILE);
    if let Some(Stored { access_key, secret_key }) = files::read_json(&file)? {
        return Ok(Credentials { access_key, secret_key: Secret::new(secret_key) });
    }
    let fresh = Credentials::generate();
    let stored = Stored {
        access_key: fresh.access_key.clone(),
        secret_key: fresh.secret_key.expose().to_owned(),
    };
    files::write_json(&file, &stored, Readers::Owner)?;
    Ok(fresh)
}

fn print_ready(
    node: &Node,
    credentials: &Credentials,
    bucket: &str,
    took: Duration,
    output: Output,
) -> Result<(), Error> {
    let Announcement { pid, s3_url, admin_url, http_url, ca_file, .. } = node.announcement();
    let ready = Ready {
        s3_url,
        access_key: &credentials.access_key,
        secret_key: credentials.secret_key.expose(),
        bucket,
        region: REGION,
        admin_url,
        http_url,
        data_dir: node.data_dir(),
        pid: *pid,
        ca_file: ca_file.as_deref(),
    };
    output.print(&ready, || text(&ready, node.timings(), took))
}

fn text(ready: &Ready<'_>, timings: &[Timing], took: Duration) -> String {
    let Ready { s3_url, access_key, secret_key, bucket, region, admin_url, http_url, .. } = ready;
    let steps: Vec<String> = timings
        .iter()
        .map(|timing| format!("{} {} ms", timing.step, timing.took.as_millis()))
        .collect();
    let ca = match ready.ca_file {
        Some(path) => format!("  export AWS_CA_BUNDLE={}\n", shell_quoted(path)),
        None => String::new(),
    };
    format!(
        "Vaultaire is ready after {took:.2} s ({steps})

  S3           {s3_url}
  admin gRPC   {admin_url}
  console      {http_url}
  metrics      {http_url}/metrics
  data         {data}
  bucket       {bucket}

Paste this into a shell to use it:

  export AWS_ACCESS_KEY_ID={access_key}
  export AWS_SECRET_ACCESS_KEY={secret_key}
  export AWS_REGION={region}
  export AWS_ENDPOINT_URL_S3={s3_url}
{ca}  echo hello | aws s3 cp - s3://{bucket}/hello.txt
  aws s3 ls s3://{bucket}

Press Ctrl-C to stop. Stored data is kept.
",
        took = took.as_secs_f64(),
        steps = steps.join(", "),
        data = ready.data_dir.display(),
    )
}

/// A path that a shell takes as one word.
fn shell_quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
    if text.bytes().all(plain) { text } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn credentials_are_made_once_and_for_the_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let first = credentials(folder.path()).unwrap();
        assert_eq!(credentials(folder.path()).unwrap(), first);
        let file = folder.path().join(CREDENTIALS_FILE);
        assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn the_snippet_survives_odd_paths() {
        assert_eq!(shell_quoted(Path::new("/a/b-c.pem")), "/a/b-c.pem");
        assert_eq!(shell_quoted(Path::new("/a b/it's")), "'/a b/it'\\''s'");
    }
}
