//! The way to a store, on which single requests meet a fate that a test has chosen.

use std::sync::{Arc, Mutex, MutexGuard};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[derive(Clone, Copy, Debug)]
pub enum Fate {
    /// The store carries it out, and the sender never learns that.
    AnswerIsLost,
    /// The connection breaks, and the request stays on its way until the test lets it arrive.
    IsDelayed,
    /// It is answered with this status and code, as by a store that does not know something in it.
    IsRefused(u16, &'static str),
    /// It succeeds with this body, and does not reach the store.
    IsAnswered(&'static str),
}

#[derive(Default)]
struct State {
    /// Each for the first request whose head has this text.
    fates: Vec<(String, Fate)>,
    /// Each for all requests whose heads have this text.
    lasting_fates: Vec<(String, Fate)>,
    heads: Vec<String>,
    delayed: Vec<Vec<u8>>,
}

#[derive(Clone)]
pub struct Line {
    pub url: String,
    store: String,
    state: Arc<Mutex<State>>,
}

impl Line {
    pub async fn to(store: &str) -> Self {
        let store = store.strip_prefix("http://").expect("a store without TLS").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let line = Self { url, store, state: Arc::default() };
        let serving = line.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serving.clone().carry(client));
            }
        });
        line
    }

    pub fn doom(&self, text: &str, fate: Fate) {
        self.state().fates.push((text.to_owned(), fate));
    }

    pub fn doom_all(&self, text: &str, fate: Fate) {
        self.state().lasting_fates.push((text.to_owned(), fate));
    }

    /// Withdraws the lasting fates, and those that no request has met yet.
    pub fn spare_all(&self) {
        let mut state = self.state();
        state.fates.clear();
        state.lasting_fates.clear();
    }

    /// How many requests had this text in their heads.
    pub fn count(&self, text: &str) -> usize {
        self.state().heads.iter().filter(|head| head.contains(text)).count()
    }

    pub fn has_delayed(&self) -> bool {
        !self.state().delayed.is_empty()
    }

    /// Lets a delayed request arrive, and returns the store's answer.
    pub async fn let_arrive(&self) -> String {
        let request = self.state().delayed.pop().expect("a delayed request");
        String::from_utf8_lossy(&self.ask(&request).await.expect("an answer")).into_owned()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no task has panicked")
    }

    /// Each connection carries one request.
    async fn carry(self, client: TcpStream) -> Option<()> {
        let (mut client, mut head) = (BufReader::new(client), String::new());
        while !head.ends_with("\r\n\r\n") {
            client.read_line(&mut head).await.ok().filter(|length| *length > 0)?;
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(Some(0), |length| length.parse().ok())?];
        client.read_exact(&mut body).await.ok()?;
        let request =
            [head.replacen("\r\n", "\r\nconnection: close\r\n", 1).into_bytes(), body].concat();
        let fate = {
            let mut state = self.state();
            let place = state.fates.iter().position(|(text, _)| head.contains(text));
            let lasting = state.lasting_fates.iter().find(|(text, _)| head.contains(text));
            let lasting = lasting.map(|(_, fate)| *fate);
            state.heads.push(head);
            place.map(|place| state.fates.remove(place).1).or(lasting)
        };
        let answer = match fate {
            None => self.ask(&request).await?,
            Some(Fate::AnswerIsLost) => return self.ask(&request).await.map(drop),
            Some(Fate::IsDelayed) => {
                self.state().delayed.push(request);
                return None;
            }
            Some(Fate::IsRefused(status, code)) => {
                format!("HTTP/1.1 {status} No\r\nconnection: close\r\n\r\n<Error><Code>{code}</Code></Error>").into_bytes()
            }
            Some(Fate::IsAnswered(body)) => {
                format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}").into_bytes()
            }
        };
        client.write_all(&answer).await.ok()
    }

    async fn ask(&self, request: &[u8]) -> Option<Vec<u8>> {
        let (mut store, mut answer) = (TcpStream::connect(&self.store).await.ok()?, Vec::new());
        store.write_all(request).await.ok()?;
        store.read_to_end(&mut answer).await.ok()?;
        Some(answer)
    }
}
