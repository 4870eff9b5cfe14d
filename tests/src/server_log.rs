//! The log of one server process. Clients cannot see every failure: a worker survives its panic,
//! and a retry hides a 500. So the log is checked when the process is dropped.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

const FAILURE_SIGNS: &str = include_str!("failure_signs.txt");
const LINES_SHOWN: usize = 20;

/// Fails the test on drop if the process logged a panic or an unexpected internal error.
#[derive(Debug)]
pub struct ServerLog {
    /// Stays readable after the test has deleted the directory.
    reader: File,
    expected: Vec<String>,
}

impl ServerLog {
    /// Also returns the file for the process to append to. Lines of earlier processes are skipped.
    pub fn open(path: &Path) -> (Self, File) {
        let writer = File::options().create(true).append(true).open(path).expect("the log opens");
        let mut reader = File::open(path).expect("the log opens");
        reader.seek(SeekFrom::End(0)).expect("the log is a regular file");

        (Self { reader, expected: Vec::new() }, writer)
    }

    /// Checks the whole log of a node that another process has started.
    pub fn of_supervised_node(path: &str) -> Self {
        Self { reader: File::open(path).expect("the node's log opens"), expected: Vec::new() }
    }

    /// Accepts failures whose log line contains this text, because the test provokes them.
    pub fn expect_failure(&mut self, text: &str) {
        self.expected.push(text.to_owned());
    }

    fn is_unexpected(&self, line: &str) -> bool {
        let mut signs =
            FAILURE_SIGNS.lines().filter(|sign| !sign.is_empty() && !sign.starts_with('#'));
        let is_expected = self.expected.iter().any(|text| line.contains(text));

        !is_expected && signs.any(|sign| line.contains(sign))
    }
}

impl Drop for ServerLog {
    fn drop(&mut self) {
        let mut bytes = Vec::new();
        self.reader.read_to_end(&mut bytes).expect("the log is readable");
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().collect();

        let Some(first) = lines.iter().position(|line| self.is_unexpected(line)) else {
            return;
        };

        // The cause of a 500 precedes its line, and the message of a panic follows its line.
        let shown = &lines[first.saturating_sub(1)..lines.len().min(first + LINES_SHOWN)];
        let report = format!("the server logged an unexpected failure:\n{}", shown.join("\n"));

        // A second panic would abort the process before the other servers are stopped.
        assert!(std::thread::panicking(), "{report}");
        eprintln!("{report}");
    }
}
