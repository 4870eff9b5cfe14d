//! `vaultaire node workers run`: an operator starts a worker's step ahead of its timer.

use vaultaire_tests::server::{Options, Server};

use crate::console::on;

fn steps(server: &Server, name: &str) -> u64 {
    let listed = on(server, &["workers", "list", "--json"]).done().json();
    let workers = listed["workers"].as_array().expect("a list");
    let worker = workers.iter().find(|worker| worker["name"] == name).expect("the worker");
    worker["steps"].as_u64().expect("a number")
}

#[test]
fn a_worker_runs_on_request_and_an_unknown_name_is_refused() {
    let server = Server::start(Options::default());

    // This worker pauses for a minute, so its timer cannot meet the timeout.
    let run = ["workers", "run", "quotas", "--wait", "--timeout", "30s", "--json"];
    for _ in 0..2 {
        let before = steps(&server, "quotas");
        let answer = on(&server, &run).done().json();
        let step = answer["step"].as_u64().expect("a number");

        assert!(step > before, "{answer}");
        assert!(steps(&server, "quotas") >= step, "{answer}");
    }

    on(&server, &["workers", "run", "quota"])
        .refused(1, &["\"quota\"", "`vaultaire node workers`"]);
}
