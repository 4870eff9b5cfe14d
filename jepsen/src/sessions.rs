//! Gets temporary keys and ends them, again and again. A session works on every node once it was given
//! out, and on none once its end was acknowledged. Each has a user of its own, so that a command whose
//! outcome is unknown cannot end a later one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::checker::{Violation, ViolationKind};
use crate::client;
use crate::cluster::site::Site;

const PAUSE: Duration = Duration::from_secs(1);
const ANSWER_MAX: Duration = Duration::from_secs(5);
const NEW_SESSION: &str = "/?Action=GetSessionToken&Version=2011-06-15";

/// What the nodes have answered to sessions.
#[derive(Debug, Default)]
pub struct SessionReport {
    pub violations: Vec<Violation>,
    pub judged: usize,
}

impl SessionReport {
    /// Asks all nodes. One that is down, or whose clock is off, tells nothing.
    async fn expect(&mut self, clients: &[Client], works: bool, when: &str) {
        let answers = join_all(clients.iter().map(|client| client.list_buckets().send())).await;
        for (node, answer) in answers.into_iter().enumerate() {
            match answer {
                Err(error) if error.code() != Some("InvalidAccessKeyId") => continue,
                answer if answer.is_ok() == works => {}
                _ => {
                    let verb = if works { "refused" } else { "served" };
                    let detail = format!("node {node} {verb} a session {when}");
                    self.violations.push(Violation::new(ViolationKind::Access, "", detail));
                }
            }
            self.judged += 1;
        }
    }
}

/// Works until `stop` is set.
pub async fn work(site: &Site, stop: &AtomicBool) -> SessionReport {
    let mut report = SessionReport::default();
    for round in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        // Where a node is down, the next round begins anew.
        let _ = live_and_end(site, round, &mut report).await;
        tokio::time::sleep(PAUSE).await;
    }
    report
}

async fn live_and_end(site: &Site, round: usize, report: &mut SessionReport) -> Option<()> {
    let (user, nodes) = (format!("holder-{round}"), site.endpoints());
    let key = site.run_cli_on_any(&["key", "create", "--name", &user]).await.ok()?;
    let issuer =
        Credentials::from_keys(key["access_key"].as_str()?, key["secret_key"].as_str()?, None);
    let asked = new_session(&nodes[round % nodes.len()].s3_url, &issuer);
    let session = tokio::time::timeout(ANSWER_MAX, asked).await.ok()??;
    let connections = client::connections();
    let clients: Vec<Client> = nodes
        .iter()
        .map(|ready| client::connect_as(&ready.s3_url, session.clone(), 1, connections.clone()))
        .collect();
    report.expect(&clients, true, "that was given out").await;
    let end: &[&str] = match round % 3 {
        0 => &["key", "delete", session.access_key_id()],
        1 => &["key", "delete", issuer.access_key_id()],
        _ => &["session", "revoke", "--user", &user],
    };
    site.run_cli_on_any(end).await.ok()?;
    report.expect(&clients, false, &format!("after `{}`", end.join(" "))).await;
    Some(())
}

/// The SDK for STS would be a large dependency for this one request.
async fn new_session(url: &str, issuer: &Credentials) -> Option<Credentials> {
    let (host, identity) = (url.strip_prefix("http://")?, issuer.clone().into());
    let params = SigningParams::builder().identity(&identity).region("us-east-1").name("sts");
    let params =
        params.time(SystemTime::now()).settings(SigningSettings::default()).build().ok()?;
    let (address, empty) = (format!("{url}{NEW_SESSION}"), SignableBody::Bytes(&[]));
    let request = SignableRequest::new("GET", address, std::iter::empty(), empty).ok()?;
    let signed = sign(request, &params.into()).ok()?.into_parts().0;
    let headers: Vec<_> = signed.headers().map(|(name, value)| [name, value].join(": ")).collect();
    let headers = headers.join("\r\n");
    let request = format!("GET {NEW_SESSION} HTTP/1.0\r\nhost: {host}\r\n{headers}\r\n\r\n");
    let (mut connection, mut answer) = (TcpStream::connect(host).await.ok()?, String::new());
    connection.write_all(request.as_bytes()).await.ok()?;
    connection.read_to_string(&mut answer).await.ok()?;
    let text = |name: &str| Some(answer.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let token = text("SessionToken")?.to_owned();
    Some(Credentials::from_keys(text("AccessKeyId")?, text("SecretAccessKey")?, Some(token)))
}
