//! Locks of single versions: PutObjectRetention, GetObjectRetention, PutObjectLegalHold and
//! GetObjectLegalHold.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::Operation as Command;
use vaultaire_proto::command::changes::{Guard, SetGuard};
use vaultaire_proto::object::guards::{Guards, Retention};
use vaultaire_proto::row::Bucket;

use crate::access::{self, Wanted, locks};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::Manifest;
use crate::markup::Markup;
use crate::object_lock::{self, mode_name};
use crate::operation::S3Operation;
use crate::reply::{self, Reply};
use crate::{http_date, migration, query};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    if bucket.rules.lock.is_none() {
        // An object that a migration has not moved yet is reported as changing, which no retry would end.
        let refusal = access::object::named(ctx, &call, &bucket, Manifest::LeaveOut).await.err();
        let is_unmoved =
            |error: &Error| bucket.rules.adoption.is_some() && error.is(Code::SlowDown);
        return Err(refusal
            .filter(|error| !is_unmoved(error))
            .unwrap_or_else(object_lock::missing));
    }

    let guard = match call.operation {
        S3Operation::PutObjectRetention => Guard::Retention(read_retention(ctx, &mut call).await?),
        S3Operation::PutObjectLegalHold => Guard::LegalHold(read_legal_hold(ctx, &mut call).await?),
        _ => return shown(ctx, &call, &bucket).await,
    };
    set(ctx, &call, &bucket, guard).await
}

pub async fn read_legal_hold(ctx: &Context, call: &mut Call) -> Result<bool, Error> {
    let asked: dto::ObjectLockLegalHold = xml::required(ctx, call).await?;
    let status = asked.status.ok_or_else(|| Error::new(Code::MalformedXML))?;
    object_lock::parse_hold(status.as_str()).map_err(|_| Error::new(Code::MalformedXML))
}

/// An empty element ends a retention.
pub async fn read_retention(ctx: &Context, call: &mut Call) -> Result<Option<Retention>, Error> {
    let asked: dto::ObjectLockRetention = xml::required(ctx, call).await?;
    match (asked.mode, asked.retain_until_date) {
        (None, None) => Ok(None),
        (Some(mode), Some(until)) => {
            let mode = object_lock::parse_mode(mode.as_str());
            let mode = mode.map_err(|_| Error::new(Code::MalformedXML))?;
            let until =
                http_date::of_timestamp(&until).ok_or_else(|| Error::new(Code::MalformedXML))?;
            object_lock::checked(Retention { mode, until }, ctx.clock.now()).map(Some)
        }
        _ => Err(Error::new(Code::MalformedXML)),
    }
}

async fn set(ctx: &Context, call: &Call, bucket: &Bucket, guard: Guard) -> Result<Reply, Error> {
    let version = query::version(call.query.get("versionId"))?;
    let bypasses_governance = locks::bypasses_governance(ctx, bucket, Wanted::of(call)).await?;
    if bucket.rules.adoption.is_some() {
        Box::pin(migration::locks::load(ctx, bucket, call.object_key()?, version)).await?;
    }

    let command = ObjectCommand::of(call, bucket, call.object_key()?);
    let committed = commit::on_object(ctx, command, |target| {
        Command::SetGuard(SetGuard { target, version, bypasses_governance, guard: guard.clone() })
    });

    match committed.await {
        Ok(_) => Ok(reply::empty(StatusCode::OK)),
        Err(error) => Err(access::hide_absence(ctx, bucket, Wanted::of(call), error).await),
    }
}

async fn shown(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<Reply, Error> {
    let version = access::object::named(ctx, call, bucket, Manifest::LeaveOut).await?;
    show(call, &version.attributes.guards)
}

/// The response to GetObjectRetention or GetObjectLegalHold.
pub fn show(call: &Call, guards: &Guards) -> Result<Reply, Error> {
    let mut xml = Markup::new();
    if call.operation == S3Operation::GetObjectLegalHold {
        let status = if guards.legal_hold { "ON" } else { "OFF" };
        xml.open_root("LegalHold").element("Status", status).close("LegalHold");
        return Ok(reply::raw_xml(xml.finish()));
    }
    let retention =
        guards.retention.ok_or_else(|| Error::new(Code::NoSuchObjectLockConfiguration))?;
    xml.open_root("Retention").element("Mode", mode_name(retention.mode));
    xml.element("RetainUntilDate", &http_date::iso8601(retention.until)).close("Retention");
    Ok(reply::raw_xml(xml.finish()))
}
