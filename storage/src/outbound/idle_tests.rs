//! Slow endpoints are waited for, silent ones are not. These tests use a real server on the
//! loopback interface, and short timeouts.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::client::{HttpClient, SendOptions, collect};
use super::endpoint::Endpoint;
use super::traffic::Role;
use crate::failure::{Failure, Verdict};
use crate::outbound::body::Body;

const IDLE: Duration = Duration::from_millis(800);

/// Sent so slowly that it takes several times `IDLE`, and too large for the kernel's buffers.
const BODY_BYTES: usize = 24 * 1024 * 1024;
const READ_BYTES: usize = 512 * 1024;
const READ_PAUSE: Duration = Duration::from_millis(60);

const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// One connection, served by `serve`.
async fn endpoint<F, S>(serve: F) -> SocketAddr
where
    F: FnOnce(TcpStream) -> S + Send + 'static,
    S: Future<Output = ()> + Send,
{
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 * 1024).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move { serve(listener.accept().await.unwrap().0).await });
    addr
}

async fn send(addr: SocketAddr, body: Vec<u8>) -> Result<Bytes, Failure> {
    let client = HttpClient::new(&Endpoint::default(), Role::Backend, "slow").unwrap();
    let request = http::Request::put(format!("http://{addr}/part"))
        .header("content-length", body.len())
        .body(Body::Bytes(body.into()))
        .unwrap();
    let options = SendOptions { idle_max: IDLE, ..SendOptions::once("UploadPart") };
    collect(client.send(request, options).await?.into_body(), usize::MAX).await
}

async fn read(stream: &mut TcpStream, bytes: usize, pause: Duration) {
    let mut left = bytes;
    let mut buffer = vec![0; READ_BYTES];
    while left > 0 {
        let wanted = left.min(READ_BYTES);
        left -= stream.read_exact(&mut buffer[..wanted]).await.unwrap();
        tokio::time::sleep(pause).await;
    }
}

#[tokio::test]
async fn an_upload_that_moves_is_never_abandoned() {
    let addr = endpoint(|mut stream| async move {
        read(&mut stream, BODY_BYTES, READ_PAUSE).await;
        stream.write_all(ANSWER).await.unwrap();
        // The rest is the head of the request, which was counted as part of the body.
        let _ = stream.read_to_end(&mut Vec::new()).await;
    })
    .await;
    let started = Instant::now();
    assert_eq!(send(addr, vec![7; BODY_BYTES]).await.unwrap(), "ok");
    assert!(started.elapsed() > 3 * IDLE, "too fast to show anything: {:?}", started.elapsed());
}

#[tokio::test]
async fn an_upload_that_stopped_is_abandoned() {
    let addr = endpoint(|mut stream| async move {
        read(&mut stream, READ_BYTES, Duration::ZERO).await;
        std::future::pending::<()>().await;
    })
    .await;
    let started = Instant::now();
    let error = send(addr, vec![7; BODY_BYTES]).await.unwrap_err();
    assert!(matches!(error, Failure::TimedOut(IDLE)), "{error:?}");
    assert!(started.elapsed() >= IDLE && started.elapsed() < 10 * IDLE, "{:?}", started.elapsed());
}

/// Sends an answer of ten bytes in as many steps, or stops after the first.
async fn answer_slowly(mut stream: TcpStream, pause: Duration, steps: usize) {
    let _head = stream.read(&mut [0; 4096]).await.unwrap();
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n").await.unwrap();
    for _step in 0..steps {
        tokio::time::sleep(pause).await;
        stream.write_all(b"x").await.unwrap();
    }
    let _until_closed = stream.read(&mut [0; 4096]).await;
}

#[tokio::test]
async fn an_answer_that_moves_is_read_to_its_end() {
    let addr = endpoint(|stream| answer_slowly(stream, IDLE / 4, 10)).await;
    let started = Instant::now();
    assert_eq!(send(addr, Vec::new()).await.unwrap(), "xxxxxxxxxx");
    assert!(started.elapsed() > 2 * IDLE);
}

#[tokio::test]
async fn an_answer_that_stopped_is_abandoned() {
    let addr = endpoint(|stream| answer_slowly(stream, Duration::ZERO, 1)).await;
    let error = send(addr, Vec::new()).await.unwrap_err();
    assert!(matches!(error, Failure::TimedOut(IDLE)), "{error:?}");
}

#[tokio::test]
async fn an_endpoint_that_is_not_there_was_sent_nothing() {
    let addr = endpoint(|stream| async move { drop(stream) }).await;
    assert_eq!(send(addr, vec![1]).await.unwrap_err().verdict(), Verdict::MaybeExecuted);
    let error = send(addr, vec![1]).await.unwrap_err();
    assert_eq!(error.verdict(), Verdict::NotExecuted, "{error:?}");
}
