//! The links between regions: proxies on the loopback interface, the only one to which a remote is
//! called without TLS. Unlike a detour's, their connections outlast a fault. So what a cut has held up
//! arrives afterwards, as it does with TCP.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rand::RngExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::region::Region;
use crate::error::Error;

/// Half of the round trip.
const DELAY: Duration = Duration::from_millis(40);

const READ_BYTES: usize = 64 * 1024;

/// How many reads may be in flight in each direction of a connection.
const READS_IN_FLIGHT_MAX: usize = 256;

/// Of so many reads on a way that resets, one breaks its connection.
const RESET_ONE_IN: u32 = 10;

/// What happens to the bytes from one region to another, be they calls or answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Open,
    /// They arrive this much later than usual.
    Slow(Duration),
    /// None arrives until the way is open again.
    Cut,
    /// Some break their connection instead. So one request fails while those around it succeed.
    Reset,
    /// All break their connection. So nothing that is sent meanwhile arrives later.
    Closed,
}

#[derive(Debug)]
pub struct Links {
    /// By the regions that they lead from and to.
    ways: BTreeMap<(usize, usize), watch::Sender<Way>>,
    addresses: BTreeMap<(usize, usize), SocketAddr>,
}

/// The two ways of a connection.
#[derive(Clone, Debug)]
struct Ways {
    calls: watch::Receiver<Way>,
    answers: watch::Receiver<Way>,
}

/// A fault has ended a connection, both ways.
#[derive(Debug)]
struct Broken;

/// All pairs of two different regions, in both orders.
pub fn pairs(regions: usize) -> impl Iterator<Item = (usize, usize)> {
    let all = (0..regions).flat_map(move |from| (0..regions).map(move |to| (from, to)));
    all.filter(|(from, to)| from != to)
}

impl Links {
    pub async fn listen(regions: &[Region]) -> Result<Self, Error> {
        let fail = |error| Error::command("listening for a link between regions", error);
        let ways: BTreeMap<_, _> =
            pairs(regions.len()).map(|pair| (pair, watch::Sender::new(Way::Open))).collect();
        let mut addresses = BTreeMap::new();
        for (from, to) in pairs(regions.len()) {
            let listener = TcpListener::bind("127.0.0.1:0").await.map_err(fail)?;
            addresses.insert((from, to), listener.local_addr().map_err(fail)?);
            let (calls, answers) = (ways[&(from, to)].subscribe(), ways[&(to, from)].subscribe());
            tokio::spawn(accept(listener, regions[to].address.clone(), Ways { calls, answers }));
        }
        Ok(Self { ways, addresses })
    }

    /// Where one region reaches another.
    pub fn url(&self, from: usize, to: usize) -> String {
        format!("http://{}", self.addresses[&(from, to)])
    }

    pub fn set(&self, pairs: &[(usize, usize)], way: Way) {
        for pair in pairs {
            self.ways[pair].send_replace(way);
        }
    }
}

/// Accepts connections until the run ends.
async fn accept(listener: TcpListener, target: String, ways: Ways) {
    while let Ok((connection, _)) = listener.accept().await {
        tokio::spawn(proxy(connection, target.clone(), ways.clone()));
    }
}

async fn proxy(near: TcpStream, target: String, ways: Ways) {
    let Ok(far) = TcpStream::connect(target).await else { return };
    // Small messages would wait for acknowledgements, and take longer than the way says.
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let ((near_read, near_write), (far_read, far_write)) = (near.into_split(), far.into_split());
    let _: Result<_, Broken> = tokio::try_join!(
        carry(near_read, far_write, ways.calls),
        carry(far_read, near_write, ways.answers)
    );
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut way: watch::Receiver<Way>,
) -> Result<(), Broken> {
    let (tx, mut rx) = mpsc::channel::<(Instant, Bytes)>(READS_IN_FLIGHT_MAX);
    let entered = way.clone();
    let read = async move {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let delay = match *entered.borrow() {
                Way::Slow(more) => DELAY + more,
                Way::Reset if rand::rng().random_ratio(1, RESET_ONE_IN) => return Err(Broken),
                Way::Closed => return Err(Broken),
                Way::Open | Way::Cut | Way::Reset => DELAY,
            };
            let due = Instant::now() + delay;
            if tx.send((due, Bytes::copy_from_slice(&buffer[..count]))).await.is_err() {
                break;
            }
        }
        Ok::<(), Broken>(())
    };
    let write = async move {
        while let Some((due, bytes)) = rx.recv().await {
            tokio::time::sleep_until(due).await;
            let is_open = way.wait_for(|way| *way != Way::Cut).await.is_ok();
            if !is_open || to.write_all(&bytes).await.is_err() {
                break;
            }
        }
        // Bytes written before the end of the stream must arrive before it.
        let _ = to.shutdown().await;
        Ok::<(), Broken>(())
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_connection_is_far_then_slow_then_cut_and_loses_nothing() {
        let ((mut near, one), (other, mut far)) = (duplex(64), duplex(64));
        let way = watch::Sender::new(Way::Open);
        tokio::spawn(carry(one, other, way.subscribe()));
        let more = Duration::from_millis(300);
        for (now, takes) in [(Way::Open, DELAY), (Way::Slow(more), DELAY + more)] {
            way.send_replace(now);
            let began = Instant::now();
            near.write_u8(1).await.unwrap();
            far.read_u8().await.unwrap();
            assert_eq!(began.elapsed(), takes);
        }
        way.send_replace(Way::Cut);
        near.write_u8(2).await.unwrap();
        assert!(timeout(Duration::from_secs(60), far.read_u8()).await.is_err());
        way.send_replace(Way::Open);
        assert_eq!(far.read_u8().await.unwrap(), 2);
    }
}
