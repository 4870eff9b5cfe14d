//! The network between nodes: a namespace for each, a bridge that connects them with the clients,
//! and packet filters for the faults. Which links are hit, and when, is decided in `faults`.

pub mod addresses;
pub mod detour;

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use self::addresses::{HARNESS, PEER_PORT, SOURCE_PORT, address};
use self::detour::{DetourMode, Detours, Route};
use crate::error::Error;

/// A fault of the link from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// All packets are lost.
    Drop { from: u32, to: u32 },
    /// This percentage of packets is lost.
    Lose { from: u32, to: u32, percent: u32 },
    /// Connections are reset, and new ones refused.
    Reset { from: u32, to: u32 },
    /// Connections are reset, and new ones lead through the harness.
    Detour { from: u32, to: u32 },
}

#[derive(Debug)]
pub struct Network {
    nodes: u32,
    detours: Detours,
    /// The proxies of far nodes, and how long bytes take through them in each direction.
    steady: Option<(Detours, Duration)>,
}

impl Network {
    /// Creates the bridge and a namespace for each node. They end with the sandbox. Unless
    /// `round_trip` is zero, all links between nodes take that long.
    pub async fn create(nodes: u32, round_trip: Duration) -> Result<Self, Error> {
        let mut script = format!(
            "ip link add nodes type bridge; ip addr add {HARNESS}/24 dev nodes; ip link set nodes up\n"
        );
        for node in 0..nodes {
            let address = address(node);
            script += &format!(
                "ip netns add n{node}; ip link add v{node} type veth peer name eth0 netns n{node}\n\
                 ip link set v{node} master nodes up; ip -n n{node} link set lo up\n\
                 ip -n n{node} addr add {address}/24 dev eth0; ip -n n{node} link set eth0 up\n"
            );
        }
        run("sh", &["-ec".into(), script], "").await?;
        let detours = Detours::listen(Route::Fault, nodes).await?;
        let mut network = Self { nodes, detours, steady: None };
        if !round_trip.is_zero() {
            let (proxies, way) = (Detours::listen(Route::Steady, nodes).await?, round_trip / 2);
            proxies.set_mode(DetourMode::Delayed(way));
            network.steady = Some((proxies, way));
            network.apply(&[], DetourMode::Closed).await?;
        }
        Ok(network)
    }

    /// A command that runs in a node's namespace.
    pub fn command(&self, node: u32, program: &std::path::Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(inside(node)).arg("--").arg(program);
        command
    }

    /// Lets each node find the store of an adopted bucket on its own loopback interface, where it
    /// needs no certificate.
    pub async fn lead_to_source(&self) -> Result<(), Error> {
        let rules = format!(
            "table ip origin {{\n\
             chain goes {{ type nat hook output priority -100; tcp dport {SOURCE_PORT} dnat to {HARNESS}; }}\n\
             chain leaves {{ type nat hook postrouting priority 100; tcp dport {SOURCE_PORT} masquerade; }}\n}}\n"
        );
        let script = "echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet; nft --file -";
        for node in 0..self.nodes {
            run("nsenter", &[inside(node), "sh".into(), "-ec".into(), script.into()], &rules)
                .await?;
        }
        Ok(())
    }

    /// Replaces all faults of the links by these.
    pub async fn apply(&self, rules: &[Rule], mode: DetourMode) -> Result<(), Error> {
        self.detours.set_mode(match (mode, &self.steady) {
            (DetourMode::Delayed(delay), Some((_, way))) => DetourMode::Delayed(delay + *way),
            _ => mode,
        });
        for node in 0..self.nodes {
            let is_far = |other: &u32| self.steady.is_some() && *other != node;
            let far: Vec<u32> = (0..self.nodes).filter(is_far).collect();
            let arguments = [inside(node), "nft".into(), "--file".into(), "-".into()];
            run("nsenter", &arguments, &ruleset(node, rules, &far)).await?;
        }
        Ok(())
    }
}

fn inside(node: u32) -> String {
    format!("--net=/run/netns/n{node}")
}

/// The packet filters in the namespace of one node. Its links to the `far` nodes lead through the
/// harness, so that they are known by their ports there.
fn ruleset(node: u32, rules: &[Rule], far: &[u32]) -> String {
    let (mut hears, mut says, mut goes) = (String::new(), String::new(), String::new());
    let steady = |to: u32| detour::port(Route::Steady, node, to);
    let dialed = |to: u32| format!("ip daddr {} tcp dport {PEER_PORT}", address(to));
    let to_peer = |to: u32| match far.contains(&to) {
        true => format!("ip daddr {HARNESS} tcp dport {}", steady(to)),
        false => dialed(to),
    };
    let from_peer = |from: u32| match far.contains(&from) {
        true => format!("ip saddr {HARNESS} tcp sport {}", steady(from)),
        false => format!("ip saddr {}", address(from)),
    };
    let lost = |percent: u32| format!("numgen random mod 100 < {percent} drop");
    for rule in rules {
        match *rule {
            Rule::Drop { from, to } if to == node => {
                hears += &format!("{} drop\n", from_peer(from))
            }
            Rule::Lose { from, to, percent } if to == node => {
                hears += &format!("{} {}\n", from_peer(from), lost(percent));
            }
            // A far node cannot tell whose calls the harness brings, so the caller loses them.
            Rule::Drop { from, to } if from == node && far.contains(&to) => {
                says += &format!("{} drop\n", to_peer(to));
            }
            Rule::Lose { from, to, percent } if from == node && far.contains(&to) => {
                says += &format!("{} {}\n", to_peer(to), lost(percent));
            }
            Rule::Reset { from, to } if from == node => {
                says += &format!("{} reject with tcp reset\n", to_peer(to));
            }
            Rule::Detour { from, to } if from == node => {
                // Redirected packets have another destination by now, so this resets only old
                // connections.
                says += &format!("{} reject with tcp reset\n", to_peer(to));
                let port = detour::port(Route::Fault, from, to);
                goes += &format!("{} dnat to {HARNESS}:{port}\n", dialed(to));
            }
            Rule::Drop { .. } | Rule::Lose { .. } | Rule::Reset { .. } | Rule::Detour { .. } => {}
        }
    }
    for to in far {
        goes += &format!("{} dnat to {HARNESS}:{}\n", dialed(*to), steady(*to));
    }
    format!(
        "table ip faults {{}}\ndelete table ip faults\ntable ip faults {{\n\
         chain hears {{ type filter hook input priority 0;\n{hears}}}\n\
         chain says {{ type filter hook output priority 0;\n{says}}}\n\
         chain goes {{ type nat hook output priority -100;\n{goes}}}\n}}\n"
    )
}

async fn run(program: &str, arguments: &[String], input: &str) -> Result<(), Error> {
    let fail = |why: String| Error::command(format!("{program} {arguments:?}"), why);
    let child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn();
    let mut child = child.map_err(Error::file("run", &PathBuf::from(program)))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).await.map_err(|error| fail(error.to_string()))?;
    }
    let done = child.wait_with_output().await.map_err(|error| fail(error.to_string()))?;
    match done.status.success() {
        true => Ok(()),
        false => Err(fail(String::from_utf8_lossy(&done.stderr).trim().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_filters_its_own_side_of_a_link() {
        let rules = [
            Rule::Drop { from: 0, to: 1 },
            Rule::Lose { from: 2, to: 1, percent: 7 },
            Rule::Reset { from: 1, to: 0 },
            Rule::Detour { from: 2, to: 0 },
        ];
        let one = ruleset(1, &rules, &[]);
        for wanted in [
            "ip saddr 10.77.0.10 drop",
            "ip saddr 10.77.0.12 numgen random mod 100 < 7 drop",
            "ip daddr 10.77.0.10 tcp dport 9003 reject",
        ] {
            assert!(one.contains(wanted), "{one}");
        }
        assert!(!one.contains("dnat"));
        let two = ruleset(2, &rules, &[]);
        assert!(two.contains("reject") && two.contains("dnat to 10.77.0.1:"), "{two}");
        let zero = ruleset(0, &rules, &[]);
        assert!(!["drop", "reject", "dnat"].iter().any(|word| zero.contains(word)), "{zero}");
    }

    #[test]
    fn links_of_far_nodes_are_cut_at_their_proxies() {
        let rules = [Rule::Drop { from: 0, to: 1 }];
        let (zero, one) = (ruleset(0, &rules, &[1]), ruleset(1, &rules, &[0]));
        assert!(zero.contains("ip daddr 10.77.0.11 tcp dport 9003 dnat to 10.77.0.1:22001"));
        assert!(zero.contains("ip daddr 10.77.0.1 tcp dport 22001 drop"), "its calls: {zero}");
        assert!(one.contains("ip saddr 10.77.0.1 tcp sport 22032 drop"), "its answers: {one}");
        assert_eq!((zero.matches("drop").count(), one.matches("drop").count()), (1, 1));
    }
}
