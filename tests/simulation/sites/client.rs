//! The requests of the buckets' owner. One bucket has objects, and a second is created and deleted.

use bytes::Bytes;
use hyper::Response;
use vaultaire_proto::object::VersionEntry;

use super::{NAMES, Script};
use crate::front::{self, BUCKET, OWNER};
use crate::s3::{self, Call};

pub const SCRATCH: &str = "scratch";

/// Clients move on to new keys after so many steps. Otherwise later writes would hide every mistake.
const STEPS_PER_KEY: u64 = 10;

const EXPIRATION: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/>\
    <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    </Rule></LifecycleConfiguration>";

const DEFAULT_RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    <Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
    </ObjectLockConfiguration>";

impl Script {
    pub(super) async fn request(&mut self, at: usize) {
        self.steps += 1;
        let key = format!("k{}", self.steps / STEPS_PER_KEY + self.dice.below(2));
        let bucket = *self.dice.pick(&[BUCKET, SCRATCH]);

        match self.dice.below(46) {
            0..14 => self.write(at, &key).await,
            14..19 => self.delete(at, &key).await,
            19..22 => self.undelete(at, &key).await,
            22..26 => self.tag(at, &format!("{BUCKET}/{key}")).await,
            26..30 => self.toggle_hold(at, &key).await,
            30..32 => self.tag(at, bucket).await,
            32..35 => self.set_policy(at, bucket).await,
            35..37 => self.set_expiration(at).await,
            37..39 => drop(self.send(at, "PUT", SCRATCH, "", "").await),
            39 => drop(self.send(at, "DELETE", SCRATCH, "", "").await),
            40..45 => self.delete_version(at, &key).await,
            _ => drop(self.send(at, "PUT", BUCKET, "object-lock=", DEFAULT_RETENTION).await),
        }
    }

    /// None: the request was refused, as it may be in a bucket that is full or has not arrived yet.
    pub(super) async fn send(
        &mut self,
        at: usize,
        method: &str,
        path: &str,
        query: &str,
        body: &str,
    ) -> Option<Response<Bytes>> {
        let path = &format!("/{path}");
        let call = Call { user: OWNER, method, path, query, body: body.to_owned().into() };
        let answer = call.send_with_digest(&self.sites[at].process.service).await;

        self.accepted(at, &format!("{method} {path}?{query}"), answer)
    }

    fn accepted(
        &mut self,
        at: usize,
        request: &str,
        answer: Response<Bytes>,
    ) -> Option<Response<Bytes>> {
        let status = answer.status();
        let code = s3::element(answer.body(), "Code").unwrap_or_default();
        let version = s3::header(&answer, "x-amz-version-id").unwrap_or_default();
        self.trace.add(format_args!("{}: {request}: {status} {code} {version}", NAMES[at]));

        // No request waits for another site, and none of the script's is malformed.
        if ![200, 204, 403, 404, 405, 409].contains(&status.as_u16()) && code != "QuotaExceeded" {
            self.fail(format!("{} answers {request} with {answer:?}", NAMES[at]));
        }
        status.is_success().then_some(answer)
    }

    async fn write(&mut self, at: usize, key: &str) {
        let content = format!("{} {}", NAMES[at], self.dice.draw());

        let answer = if self.dice.permille(150) {
            let answer = front::in_parts(&self.sites[at].process.service, key, &content).await;
            self.accepted(at, &format!("upload of {key}"), answer)
        } else {
            self.send(at, "PUT", &format!("{BUCKET}/{key}"), "", &content).await
        };

        if let Some(version) = answer.as_ref().and_then(|one| s3::header(one, "x-amz-version-id")) {
            self.journal.note_write(key, version);
        }
    }

    async fn delete(&mut self, at: usize, key: &str) {
        if self.send(at, "DELETE", &format!("{BUCKET}/{key}"), "", "").await.is_some() {
            self.journal.note_newer(key);
        }
    }

    async fn undelete(&mut self, at: usize, key: &str) {
        let versions = self.versions_of(at, key).await;

        if let Some(marker @ VersionEntry::DeleteMarker(_)) = versions.first() {
            self.remove(at, key, marker).await;
        }
    }

    async fn delete_version(&mut self, at: usize, key: &str) {
        let versions = self.versions_of(at, key).await;

        if !versions.is_empty() {
            self.remove(at, key, self.dice.pick(&versions)).await;
        }
    }

    pub(super) async fn remove(&mut self, at: usize, key: &str, entry: &VersionEntry) {
        let id = entry.id().to_string();
        let query = format!("versionId={id}");

        if self.send(at, "DELETE", &format!("{BUCKET}/{key}"), &query, "").await.is_some() {
            self.journal.note_deletion(&(key.to_owned(), id));
        }
    }

    async fn tag(&mut self, at: usize, path: &str) {
        let tag = format!("<Tag><Key>step</Key><Value>{}</Value></Tag>", self.steps);
        let tags = format!("<Tagging><TagSet>{tag}</TagSet></Tagging>");

        self.send(at, "PUT", path, "tagging=", &tags).await;
    }

    async fn toggle_hold(&mut self, at: usize, key: &str) {
        let versions = self.versions_of(at, key).await;
        let Some(version) = versions.into_iter().find_map(VersionEntry::object) else { return };

        let is_on = !version.attributes.guards.legal_hold;
        let status = if is_on { "ON" } else { "OFF" };
        let hold = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        let query = format!("legal-hold=&versionId={}", version.id);

        if self.send(at, "PUT", &format!("{BUCKET}/{key}"), &query, &hold).await.is_some() {
            self.journal.note_hold(&(key.to_owned(), version.id.to_string()), is_on);
        }
    }

    async fn set_policy(&mut self, at: usize, bucket: &str) {
        if self.dice.permille(500) {
            self.send(at, "DELETE", bucket, "policy=", "").await;
            return;
        }

        let prefix = self.dice.below(3);
        let policy = format!(
            r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "Allow", "Principal": "*",
                "Action": "s3:GetObject", "Resource": "arn:aws:s3:::{bucket}/k{prefix}*"}}]}}"#
        );
        self.send(at, "PUT", bucket, "policy=", &policy).await;
    }

    async fn set_expiration(&mut self, at: usize) {
        if self.dice.permille(200) {
            self.send(at, "DELETE", BUCKET, "lifecycle=", "").await;
        } else {
            self.send(at, "PUT", BUCKET, "lifecycle=", EXPIRATION).await;
        }
    }
}
