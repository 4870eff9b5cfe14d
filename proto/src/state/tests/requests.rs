//! Random client requests, often valid enough to reach every rule.

use crate::command::{
    CompleteUpload, CreateUpload, DeleteMode, DeleteVersion, ETagCondition, ListedPart, Operation,
    Preconditions, PutPart, PutVersion, Target,
};
use crate::etag::ETag;
use crate::id::form::BlobForm;
use crate::id::{BlobKey, BucketId, UploadId, VersionId};
use crate::name::ObjectKey;
use crate::object::selector::VersionSelector;
use crate::object::{Attributes, Blob, Compression, Location};
use crate::response::Response;
use crate::state::tests::model::OWNER;
use crate::state::tests::script::{BACKEND, NODE, SHARD, Script};
use crate::state::upload::PART_BYTES_MIN;

impl Script {
    pub fn target(&mut self) -> Target {
        let bucket = BucketId(1 + self.random.below(2));
        let key = ["a", "b", "b/c", "b\u{0}d"][self.random.below(4) as usize];
        let generation = self.model.buckets[&bucket].generation;
        let seen = match self.random.below(20) {
            0 => generation.saturating_sub(1),
            1 => generation + 1,
            _ => generation,
        };
        Target { bucket, bucket_generation: seen, key: ObjectKey::parse(key).unwrap() }
    }

    pub fn blob(&mut self) -> Blob {
        self.seq += 1;
        let epoch = self.random.pick(&self.epochs).copied().unwrap();
        let key = BlobKey {
            generation: 1,
            shard: SHARD,
            node: NODE,
            epoch,
            seq: self.seq,
            form: BlobForm::Single,
        };
        let size_bytes = if self.random.one_in(3) { 10 } else { PART_BYTES_MIN };
        let compression = Compression { size_bytes, crc64nvme: self.seq, frame_sizes: Vec::new() };
        // The model knows that all large ones shrink by half.
        let compression = (size_bytes == PART_BYTES_MIN).then_some(compression);
        Blob {
            size_bytes: if compression.is_some() { size_bytes / 2 } else { size_bytes },
            crc64nvme: self.seq,
            copies: vec![Location { backend: BACKEND, key }],
            blob_encryption: None,
            compression,
            block_checksums: Vec::new(),
        }
    }

    pub fn md5(&mut self) -> [u8; 16] {
        [self.random.below(3) as u8; 16]
    }

    pub fn condition(&mut self) -> Preconditions {
        let some = match self.random.below(3) {
            0 => ETagCondition::Any,
            1 => ETagCondition::ETag(ETag::whole(self.md5())),
            _ => ETagCondition::Never,
        };
        match self.random.below(8) {
            0 => Preconditions { if_match: Some(some), ..Preconditions::default() },
            1 => Preconditions { if_none_match: Some(some), ..Preconditions::default() },
            _ => Preconditions::default(),
        }
    }

    pub fn put(&mut self) {
        let put = PutVersion {
            target: self.target(),
            owner: OWNER,
            etag: ETag::whole(self.md5()),
            checksum: None,
            attributes: Attributes::default(),
            blob: self.blob(),
            condition: self.condition(),
            digest: self.md5(),
        };
        self.client(Operation::PutVersion(put));
    }

    pub fn delete(&mut self) {
        let target = self.target();
        let mut ids: Vec<VersionId> =
            self.model.entries(&target).iter().map(|entry| entry.id).collect();
        // An id that a client can make up. Its row key is that of the null version.
        ids.push(VersionId::default());
        let version = match self.random.below(6) {
            0 | 1 => self.random.pick(&ids).map(|id| VersionSelector::Id(*id)),
            2 => Some(VersionSelector::Null),
            _ => None,
        };
        let condition = self.condition();
        let delete = DeleteVersion { target, owner: OWNER, version, condition };
        let mode = if self.random.below(2) == 0 { DeleteMode::Plain } else { DeleteMode::Existing };
        self.client(Operation::DeleteVersion { delete, mode });
    }

    pub fn create_upload(&mut self) {
        let target = self.target();
        let create = CreateUpload {
            target: target.clone(),
            owner: OWNER,
            attributes: Attributes::default(),
            checksum: None,
            policy_facts: String::new(),
        };
        if let Response::UploadCreated { upload } = self.client(Operation::CreateUpload(create)) {
            self.uploads.push((target, upload));
        }
    }

    pub fn upload(&mut self) -> Option<(Target, UploadId)> {
        let (mut target, upload) = self.random.pick(&self.uploads).cloned()?;
        target.bucket_generation = self.model.buckets[&target.bucket].generation;
        Some((target, upload))
    }

    pub fn put_part(&mut self) {
        let Some((target, upload)) = self.upload() else {
            return;
        };
        let part = PutPart {
            target,
            upload,
            number: 1 + self.random.below(4) as u16,
            md5: self.md5(),
            checksum: None,
            blob: self.blob(),
            digest: self.md5(),
            ignores_quota: false,
        };
        self.client(Operation::PutPart(part));
    }

    pub fn complete(&mut self) {
        let Some((mut target, upload)) = self.upload() else {
            return;
        };
        let stored =
            self.model.uploads.get(&upload).map(|(_, _, parts)| parts.clone()).unwrap_or_default();
        let mut parts: Vec<ListedPart> = stored
            .iter()
            .map(|(number, (md5, _, _))| ListedPart { number: *number, md5: *md5, checksum: None })
            .collect();
        match self.random.below(8) {
            0 => parts.reverse(),
            1 => drop(parts.pop()),
            2 => parts.iter_mut().for_each(|part| part.md5 = [9; 16]),
            3 => target = self.target(),
            _ => {}
        }
        let condition = self.condition();
        let complete =
            CompleteUpload { target, upload, parts, condition, checksum: None, size_bytes: None };
        self.client(Operation::CompleteUpload(complete));
    }

    pub fn abort(&mut self) {
        let Some((target, upload)) = self.upload() else {
            return;
        };
        self.client(Operation::AbortUpload { target, upload });
    }
}
