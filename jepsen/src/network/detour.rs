//! Proxies connections between nodes, either delayed or silent after a while. Each directed link
//! has its own port, since the encrypted traffic does not show where it comes from and leads.

use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::addresses::{HARNESS, PEER_PORT, address};
use crate::error::Error;

/// More nodes than any run has.
const NODES_MAX: u32 = 32;

const READ_BYTES: usize = 16 * 1024;

/// How many reads may be in flight in each direction of a connection.
const READS_IN_FLIGHT_MAX: usize = 256;

/// What happens to the connections that are proxied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DetourMode {
    /// They are closed.
    Closed,
    /// Bytes arrive this much later.
    Delayed(Duration),
    /// Bytes arrive for this long. Then nothing does, but the connections stay open.
    Silent { after: Duration },
}

/// Which of two sets of proxies a connection takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// That of a fault, whose connections end with it.
    Fault,
    /// That of far nodes, for a whole run.
    Steady,
}

#[derive(Debug)]
pub struct Detours {
    mode: watch::Sender<DetourMode>,
}

/// The port that accepts connections from one node to another.
pub fn port(route: Route, from: u32, to: u32) -> u32 {
    let first = match route {
        Route::Fault => 20_000,
        Route::Steady => 22_000,
    };
    first + from * NODES_MAX + to
}

impl Detours {
    pub async fn listen(route: Route, nodes: u32) -> Result<Self, Error> {
        let (mode, watched) = watch::channel(DetourMode::Closed);
        for (from, to) in (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to))) {
            let listen_addr = format!("{HARNESS}:{}", port(route, from, to));
            let fail = |error| Error::command(format!("listening on {listen_addr}"), error);
            let listener = TcpListener::bind(&listen_addr).await.map_err(fail)?;
            tokio::spawn(accept(listener, to, watched.clone()));
        }
        Ok(Self { mode })
    }

    /// Closes the open connections and applies the mode to new ones.
    pub fn set_mode(&self, mode: DetourMode) {
        self.mode.send_replace(mode);
    }
}

/// Accepts connections until the run ends.
async fn accept(listener: TcpListener, to: u32, mode: watch::Receiver<DetourMode>) {
    while let Ok((connection, _)) = listener.accept().await {
        let mut changed = mode.clone();
        let now = *changed.borrow_and_update();
        tokio::spawn(async move {
            tokio::select! {
                _ = changed.changed() => {}
                () = proxy(connection, to, now) => {}
            }
        });
    }
}

async fn proxy(connection: TcpStream, to: u32, mode: DetourMode) {
    if mode == DetourMode::Closed {
        return;
    }
    let Ok(onward) = TcpStream::connect((address(to), PEER_PORT)).await else { return };
    // Small messages would wait for acknowledgements, and take longer than the mode says.
    let _ = (connection.set_nodelay(true), onward.set_nodelay(true));
    let ((near_read, near_write), (far_read, far_write)) =
        (connection.into_split(), onward.into_split());
    tokio::join!(forward(near_read, far_write, mode), forward(far_read, near_write, mode));
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mode: DetourMode,
) {
    let (delay, silent_at) = match mode {
        DetourMode::Closed => return,
        DetourMode::Delayed(delay) => (delay, None),
        DetourMode::Silent { after } => (Duration::ZERO, Some(Instant::now() + after)),
    };
    let (tx, mut rx) = mpsc::channel::<(Instant, Bytes)>(READS_IN_FLIGHT_MAX);
    let read = async move {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + delay;
            if tx.send((due, Bytes::copy_from_slice(&buffer[..count]))).await.is_err() {
                return;
            }
        }
    };
    let write = async move {
        while let Some((due, bytes)) = rx.recv().await {
            if silent_at.is_some_and(|at| due >= at) {
                // The connection stays open, but carries nothing more.
                std::future::pending::<()>().await;
            }
            tokio::time::sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
        // Bytes written before the end of the stream must arrive before it.
        let _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, split};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_come_late_and_in_order() {
        let ((mut near, one), (other, mut far)) = (duplex(64), duplex(64));
        let delay = Duration::from_millis(300);
        tokio::spawn(async move {
            forward(split(one).0, split(other).1, DetourMode::Delayed(delay)).await;
        });
        let began = Instant::now();
        near.write_all(b"ab").await.unwrap();
        near.write_all(b"cd").await.unwrap();
        let mut read = [0; 4];
        far.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"abcd");
        assert!(began.elapsed() >= delay);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_keeps_the_connection() {
        let ((mut near, one), (other, mut far)) = (duplex(64), duplex(64));
        let after = Duration::from_millis(100);
        tokio::spawn(async move {
            forward(split(one).0, split(other).1, DetourMode::Silent { after }).await;
        });
        near.write_all(b"ab").await.unwrap();
        let mut read = [0; 2];
        far.read_exact(&mut read).await.unwrap();
        tokio::time::sleep(after).await;
        near.write_all(b"cd").await.unwrap();
        let more = tokio::time::timeout(Duration::from_secs(60), far.read_exact(&mut read)).await;
        assert!(more.is_err(), "something came: {more:?}");
    }
}
