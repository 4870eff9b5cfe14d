//! The fixtures fail a test for failures that only the server's log shows.

use std::process::Command;

use vaultaire_tests::process::Process;
use vaultaire_tests::server::{Options, Server};

use crate::disk;
use crate::objects::write;

#[test]
#[should_panic(expected = "the server logged an unexpected failure")]
fn a_panic_that_the_process_survives_fails_the_test() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let mut command = Command::new("sh");
    command.args(["-c", "echo \"thread 'worker' panicked at a.rs:1:1:\" >&2; echo {}"]);

    let process = Process::start(command, &folder.path().join("log"));
    drop(folder);
    drop(process);
}

/// A real server answers here, so a change of its log format cannot disable the check.
#[tokio::test]
#[should_panic(expected = "the server logged an unexpected failure")]
async fn a_500_that_the_test_ignores_fails_the_test() {
    let mut server = Server::start(Options::default());
    server.expect_failure("another-key");
    write(&server.client(), server.bucket(), "lost", b"the only copy").await;
    disk::damage(server.data_dir(), b"the only copy");

    let _ignored = server.client().get_object().bucket(server.bucket()).key("lost").send().await;
}
