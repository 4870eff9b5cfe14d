//! What each source inherits, and which defaults fill the gaps.

use vaultaire_proto::level::COMMAND_LEVEL;
use vaultaire_proto::object::ChecksumAlgorithm;
use vaultaire_proto::object::guards::RetentionMode;
use vaultaire_proto::row::named_key::{NUMBER_MIN, NamedKey};
use vaultaire_proto::{BucketName, Operation, TimeMs};
use vaultaire_storage::backend::one_chunk_stream;

use super::*;
use crate::access;
use crate::test_support::headers;
use crate::test_support::world::World;

const RING: u32 = 1;
const PAYROLL: u32 = NUMBER_MIN + 1;
const BUCKET_KEY: u32 = NUMBER_MIN + 2;

const RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
    <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>bucket-key</KMSMasterKeyID>\
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

/// The bucket `plain` has no defaults. `vault` has a default key and a default retention.
async fn world() -> World {
    let world = World::with_bucket("plain").await;
    world.control(Operation::RaiseCommandLevel { command_level: COMMAND_LEVEL }).await;
    world.add_ring_key().await;
    for (name, number) in [("payroll", PAYROLL), ("bucket-key", BUCKET_KEY)] {
        let key = NamedKey {
            name: name.to_owned(),
            number,
            encrypted_key: vec![7; 32],
            manager: None,
            created: TimeMs(0),
            is_deleted: false,
        };
        world.control(Operation::PutNamedKey(key)).await;
    }

    world.put("/vault").header("x-amz-bucket-object-lock-enabled", "true").await.expect(200);
    world.put("/vault?object-lock").body(RETENTION).await.expect(200);
    world.put("/vault?encryption").body(ENCRYPTION).await.expect(200);
    world
}

fn encryption_of(number: u32) -> Encryption {
    match number {
        PAYROLL => Encryption::Named { id: "payroll".to_owned(), number, context: String::new() },
        BUCKET_KEY => {
            Encryption::Named { id: "bucket-key".to_owned(), number, context: String::new() }
        }
        _ => Encryption::Cluster,
    }
}

#[tokio::test]
async fn no_source_drops_encryption_retention_or_class() {
    let world = world().await;
    let ctx = world.service.context();
    let key = ObjectKey::parse("key").unwrap();
    let unencrypted = headers(&[]);
    let encrypted = headers(&[(ALGORITHM, "AES256")]);

    let storage_class = "STANDARD_IA";
    let salvage = |key_number| Source::Salvage { key_number };
    let migration = |headers| Source::Migration { headers, storage_class };
    let replica = |key_id| Source::Replica { key_id, storage_class, is_from_site: false };
    for (source, class, in_plain, in_vault) in [
        (salvage(None), "", None, BUCKET_KEY),
        (salvage(Some(RING)), "", Some(RING), RING),
        (salvage(Some(PAYROLL)), "", Some(PAYROLL), PAYROLL),
        (migration(&unencrypted), storage_class, None, BUCKET_KEY),
        (migration(&encrypted), storage_class, Some(RING), BUCKET_KEY),
        (replica(None), storage_class, None, BUCKET_KEY),
        (replica(Some("payroll")), storage_class, Some(PAYROLL), PAYROLL),
    ] {
        let takes_default = !matches!(source, Source::Migration { .. });
        let locked = takes_default.then_some(RetentionMode::Compliance);
        for (name, number, mode) in [("plain", in_plain, None), ("vault", Some(in_vault), locked)] {
            let name = BucketName::parse(name).unwrap();
            let bucket = access::read(ctx, &name).await.unwrap().unwrap();
            let version = NewVersion::decide(ctx, (&bucket, &key), Attributes::default(), source);
            let version = version.await.unwrap();

            let bytes = one_chunk_stream("secret".into());
            let bytes = BlobSource::of_stored(bytes, 6, ChecksumAlgorithm::Crc64Nvme);
            let blob = version.write(ctx, bytes).await.unwrap().blob;

            let case = format!("{source:?} in {name}");
            let Attributes { guards, storage_class, .. } = version.into_attributes();
            assert_eq!(
                blob.blob_encryption.map(|blob_encryption| blob_encryption.ring_key),
                number,
                "{case}"
            );
            assert_eq!(guards.encryption, number.map(encryption_of), "{case}");
            assert_eq!(guards.retention.map(|retention| retention.mode), mode, "{case}");
            assert_eq!(storage_class, class, "{case}");
        }
    }
}
