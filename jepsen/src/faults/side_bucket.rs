//! A bucket beside those of the clients, with objects that one fault puts at stake. What happens there is
//! not in the history: the fault knows by itself what must be left.

use std::ops::Range;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::DisplayErrorContext;
use aws_sdk_s3::primitives::ByteStream;
use futures::stream::{self, StreamExt};

use crate::checker::{Violation, ViolationKind};
use crate::client;
use crate::cluster::site::Site;
use crate::error::Error;
use crate::process::Ready;

const REQUESTS_IN_FLIGHT: usize = 32;

/// The tag that every object begins with, and its value.
pub const TAG: &str = "state";
pub const TEMPORARY: &str = "temporary";

#[derive(Debug)]
pub struct SideBucket {
    clients: Vec<Client>,
    pub name: String,
}

impl SideBucket {
    pub async fn create(site: &Site, name: String) -> Result<Self, Error> {
        let connections = client::connections();
        let connect = |ready: &Ready| client::connect(ready, client::ATTEMPTS, connections.clone());
        let bucket = Self { clients: site.endpoints().iter().map(connect).collect(), name };
        let create = |client: &Client| client.create_bucket().bucket(&bucket.name).send();
        bucket.on_any("creating a bucket", create).await?;
        Ok(bucket)
    }

    /// All of its objects, as the server's commands name them.
    pub fn url(&self) -> String {
        format!("s3://{}/", self.name)
    }

    pub async fn put(&self, number: usize) -> Result<(), Error> {
        let put = self.client(number).put_object().bucket(&self.name).key(key(number));
        let put = put.tagging(format!("{TAG}={TEMPORARY}"));
        let put = put.body(ByteStream::from(self.body(number))).send().await;
        put.map(drop).map_err(|error| Error::command("writing", DisplayErrorContext(error)))
    }

    /// Writes these objects through all nodes, and fails afterwards if one was not acknowledged.
    pub async fn put_all(&self, numbers: Range<usize>) -> Result<(), Error> {
        let writes = stream::iter(numbers).map(|number| self.put(number));
        writes.buffer_unordered(REQUESTS_IN_FLIGHT).collect::<Vec<_>>().await.into_iter().collect()
    }

    /// A violation for each of these objects that cannot be read as it was written.
    pub async fn lost(&self, numbers: Range<usize>, when: &str) -> Vec<Violation> {
        let checks = stream::iter(numbers).map(|number| async move {
            let why = match self.get(number).await {
                Ok(bytes) if bytes == self.body(number) => return None,
                Ok(_) => "it has other bytes".to_owned(),
                Err(error) => error.to_string(),
            };
            let key = format!("{}/{}", self.name, key(number));
            Some(Violation::new(ViolationKind::Lost, &key, format!("{when}: {why}")))
        });
        let checked: Vec<_> = checks.buffered(REQUESTS_IN_FLIGHT).collect().await;
        checked.into_iter().flatten().collect()
    }

    pub async fn keys(&self) -> Result<Vec<String>, Error> {
        let list = |client: &Client| client.list_objects_v2().bucket(&self.name).send();
        let page = self.on_any("listing a bucket", list).await?;
        let objects = page.contents.unwrap_or_default().into_iter();
        Ok(objects.filter_map(|object| object.key).collect())
    }

    /// Sends a request to one node after the other, until one carries it out.
    pub async fn on_any<T, E: std::error::Error, F: Future<Output = Result<T, E>>>(
        &self,
        what: &str,
        send: impl Fn(&Client) -> F,
    ) -> Result<T, Error> {
        let mut last = Error::command(what, "there are no nodes");
        for client in &self.clients {
            match send(client).await {
                Ok(answer) => return Ok(answer),
                Err(error) => last = Error::command(what, DisplayErrorContext(error)),
            }
        }
        Err(last)
    }

    pub fn client(&self, number: usize) -> &Client {
        &self.clients[number % self.clients.len()]
    }

    async fn get(&self, number: usize) -> Result<Vec<u8>, Error> {
        let get = self.client(number).get_object().bucket(&self.name).key(key(number)).send().await;
        let found = get.map_err(|error| {
            let status = error.raw_response().map(|response| response.status().as_u16());
            Error::command("reading", format!("{error}, status {status:?}"))
        })?;
        let body = found.body.collect().await.map_err(|error| Error::command("reading", error))?;
        Ok(body.to_vec())
    }

    fn body(&self, number: usize) -> Vec<u8> {
        format!("{}/{}", self.name, key(number)).into_bytes()
    }
}

pub fn key(number: usize) -> String {
    format!("{number:04}")
}
