//! A low limit of open files: the node reserves what journal and tables need, and stays up when it
//! gets more connections than it may open files.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use vaultaire_tests::server::{FREE_PORTS, Options, Server, binary};

use crate::console::{on, run, skipped};
use crate::objects::write;

/// The default limit of many systems.
const FILES: u64 = 1024;
/// More connections than the limit allows.
const IDLE: usize = 1200;
const CONNECT_MAX: Duration = Duration::from_secs(3);
const SERVED_MAX: Duration = Duration::from_secs(30);

/// The clients run in this process, whose soft limit may be as low.
fn raise_own_limit() {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, raised).expect("a soft limit");
}

/// Whether a health check succeeds on a connection that stays open.
fn healthy(stream: &mut TcpStream) -> bool {
    stream.write_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("sent");
    let mut answer = [0; 1024];
    let length = stream.read(&mut answer).expect("an answer");
    answer[..length].starts_with(b"HTTP/1.1 200")
}

#[tokio::test(flavor = "multi_thread")]
async fn more_idle_connections_than_files_leave_the_node_up() {
    raise_own_limit();
    let server = Server::start(Options { files_max: Some(FILES), ..Options::default() });
    let host = server.s3_url().strip_prefix("http://").expect("plain http").to_owned();
    let mut early = TcpStream::connect(&host).expect("the port answers");
    early.set_read_timeout(Some(SERVED_MAX)).expect("a timeout");
    assert!(healthy(&mut early));
    // This connection is kept and used again below.
    let client = server.client();
    let bucket = server.bucket();
    write(&client, bucket, "before", b"v").await;
    let attempts = (0..IDLE).map(|_| {
        let connecting = tokio::net::TcpStream::connect(host.clone());
        tokio::spawn(tokio::time::timeout(CONNECT_MAX, connecting))
    });
    // Attempts for which neither the node nor the kernel's queue has room time out.
    let attempts = futures::future::join_all(attempts).await;
    let idle: Vec<_> =
        attempts.into_iter().flatten().filter_map(|tried| tried.ok()?.ok()).collect();
    assert!(idle.len() >= 100, "{} connections", idle.len());
    assert!(healthy(&mut early), "who was served before still is");
    for number in 0..50 {
        write(&client, bucket, &format!("meanwhile-{number}"), b"v").await;
    }
    on(&server, &["status", "--json"]).done();
    let mut late = TcpStream::connect(&host).expect("the port answers");
    late.set_read_timeout(Some(SERVED_MAX)).expect("a timeout");
    assert!(healthy(&mut late), "idle connections make room");
    drop(idle);
    on(&server, &["verify", "--json"]).done();
    let log = server.log_tail();
    assert!(log.contains("capped"), "the cap is said: {log}");
}

#[test]
fn too_few_files_are_refused_with_the_next_step() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let mut command = Command::new("prlimit");
    command.arg("--nofile=512:512").arg(binary()).args(["dev", "--json"]).args(FREE_PORTS);
    command.arg("--data-dir").arg(folder.path().join("data"));
    run(command).refused(1, &["limit of open files", "512", "ulimit -Hn"]);
}

#[test]
fn a_limit_that_leaves_thousands_of_connections_is_not_warned_of() {
    const AMPLE: u64 = 16_384;
    let hard = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    if hard.is_some_and(|hard| hard < AMPLE) {
        return skipped("the hard limit of open files is too low");
    }
    let server = Server::start(Options { files_max: Some(AMPLE), ..Options::default() });
    assert!(!server.log_tail().contains("capped"), "{}", server.log_tail());
}
