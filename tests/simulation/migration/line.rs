//! The line to the store. Requests overtake each other, get lost, or are carried out after their sender has given up.
//! And just before the cluster changes a key there, somebody else may write it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::header::{CONTENT_LENGTH, HeaderValue};
use hyper::{Method, Request, Response};
use tokio::time::sleep;
use vaultaire_storage::failure::Failure;
use vaultaire_storage::outbound::transport::{Chunks, RequestBody, Transport};

use super::{World, clients};
use crate::dice::Dice;

pub const HOST: &str = "localhost";

/// Half of the shortest claim.
pub const LATE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Line {
    pub world: Weak<World>,
    pub dice: Dice,
}

impl Transport for Line {
    fn carry(
        &self,
        request: Request<RequestBody>,
    ) -> BoxFuture<'static, Result<Response<Chunks>, Failure>> {
        let (world, dice) = (self.world.upgrade(), self.dice.fork("request"));
        Box::pin(async move {
            let world = world.ok_or_else(|| Failure::Interrupted("the run is over".to_owned()))?;
            let (head, body) = request.into_parts();
            let body = body.collect().await.expect("the bodies of an origin never fail");
            let answer = carry(&world, &dice, Request::from_parts(head, body.to_bytes()))
                .await
                .map_err(|fault| {
                    world.count(fault);
                    Failure::Interrupted(fault.to_owned())
                })?;
            Ok(answer.map(|body| stream::iter([Ok(body)]).boxed()))
        })
    }
}

async fn carry(
    world: &Arc<World>,
    dice: &Dice,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, &'static str> {
    let happens = |permille| world.is_stormy.load(Ordering::SeqCst) && dice.permille(permille);
    if happens(5) {
        return Err("request lost");
    }
    let is_late = happens(if request.method() == Method::DELETE { 80 } else { 5 });
    let delay_max = if is_late {
        LATE_MAX.as_millis() as u64
    } else if dice.permille(50) {
        600
    } else {
        30
    };
    let is_crossed = !request.method().is_safe() && happens(300);
    let answer = tokio::spawn(arrive(
        Arc::clone(world),
        dice.ms(5, delay_max),
        is_crossed.then(|| dice.clone()),
        request,
    ));
    if is_late {
        return Err("request late");
    }
    let answer = answer.await.expect("the store does not panic");
    sleep(dice.ms(5, delay_max)).await;
    if happens(5) { Err("answer lost") } else { Ok(answer) }
}

async fn arrive(
    world: Arc<World>,
    delay: Duration,
    crossed: Option<Dice>,
    mut request: Request<Bytes>,
) -> Response<Bytes> {
    sleep(delay).await;
    let key = clients::DIRECT.into_iter().find(|key| request.uri().path().ends_with(key));
    if let Some((key, dice)) = key.zip(crossed) {
        clients::write_directly(&world, key, &dice).await;
    }
    let (asked, length) = (format!("{} {}", request.method(), request.uri()), request.body().len());
    request.headers_mut().insert("host", HeaderValue::from_static(HOST));
    request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    let (head, body) = world.store.answer(request.map(Into::into)).await.into_parts();
    world.trace.add(format_args!("  {asked}: {}", head.status));
    Response::from_parts(
        head,
        BodyExt::collect(body).await.expect("the backend never fails").to_bytes(),
    )
}
