//! Converts catalog queries and their answers to and from protobuf. Gateways store no metadata, and send these
//! queries to other nodes.

#[cfg(test)]
use proptest::{
    collection::vec,
    prelude::{BoxedStrategy, Strategy, any, prop_oneof},
};

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::catalog::{
    Answer, ListItem, ListObjects, ListPage, ListUploads, ListVersions, ListedObject, ListedUpload,
    ListedVersion, Query, ScanPosition,
};
use crate::id::{BackendId, BucketId, EpochId, NodeId};
use crate::object::parts::{PartRange, PartSelection};
use crate::object::{Location, VersionEntry};
use crate::row::events::{Outbox, PendingEvent};
use crate::row::{BlobRow, Garbage, ShardBackend, Tiering, Transition, Upload, UploadPart};
use crate::wire::v1 as wire;
use crate::wire::v1::answer::Answer as AnswerOneof;
use crate::wire::v1::list_item::Item as ItemOneof;
use crate::wire::v1::query::Query as QueryOneof;
use crate::wire::v1::query::selected_parts::{self, Selection as SelectionOneof};
use crate::wire::v1::{answer, query};

choice!(
    Query => QueryOneof in query, "query",
    units [
        Cluster, Backends, Nodes, ClusterStatus, Tiers, Tierings, KeyRing, UserGroups, Webhooks,
        Remotes, RecoveryPointNotes, StoredOperations, Switchovers, DeletedBuckets,
    ],
    messages [List, ListVersions, ListUploads, Revision, Sites],
    values {
        Bucket in Bucket { name },
        BucketById in BucketById { bucket },
        AccessKey in AccessKey { access_key },
        User in User { user },
        BucketExtras in BucketExtras { bucket },
        UserRules in UserRules { user },
        StoredKey in StoredKey { access_key },
        DeletedUser in DeletedUser { name },
        CompletedCall in CompletedCall { call },
    },
    records {
        Buckets { owner, after, prefix, limit },
        UnsettledBuckets { limit },
        AccessKeys { user, after, limit },
        Users { after, limit },
        ChangeRecords { after, limit },
        SsoBindings { after, limit },
        Version { bucket, key, version, manifest },
        SelectedParts { bucket, key, version, selection },
        Upload { bucket, key, upload },
        Parts { bucket, key, upload, after, limit },
        Epochs { shard },
        Epoch { shard, generation, node, epoch },
        Blobs { shard, after, limit },
        SweepView { shard, backend, epoch, blobs },
        Versions { shard, after, limit },
        ShardBucket { shard, bucket },
        ShardBackends { shard },
        BlobOf { shard, copy },
        Successors { shard, garbage },
        DamagedCopies { shard, from, limit },
        SourcesOf { shard, copy },
        PlacesOf { bucket, key, version },
        Transitions { shard, after, limit },
        Restores { shard, after, limit },
        ShardTiering { shard, bucket },
        Outboxes { shard },
        PendingEvents { shard, webhook, limit },
        Links { shard, bucket },
        Taken { shard },
        ErasedElsewhere { shard, bucket },
        TombstoneOf { shard, bucket, key, version },
        Tombstones { shard, bucket, after, limit },
        SourceTotals { shard, bucket },
        PendingWriteBacks { shard, bucket, from, limit },
        OutOfBandWrites { shard, bucket, from, limit },
        WritePermits { shard, bucket, limit },
        Roles { name },
        Shares { user, id },
        Inventories { bucket },
        AuditRecords { group, before, user, text, limit },
        Sessions { user, limit },
        NamedKeys { name },
        ImportedFrom { source },
        Unsent { shard, bucket, link, lane, from, limit },
    },
    renamed {
        Garbage in Garbage { shard: shard, backend: backend, until: until_ms, limit: limit },
        GarbageAfter in GarbageAfter { shard: shard, after: after, until: until_ms, limit: limit },
        StaleObjects in StaleObjects { shard: shard, bucket: bucket, until: until_ms, limit: limit },
        ExpiredRestores in ExpiredRestores { shard: shard, now: now_ms, limit: limit },
    },
);
wrapped!(Query in wire::Query, query);

choice!(
    Answer => AnswerOneof in answer, "answer",
    messages [List, ListVersions, ListUploads, Links],
    values {
        Cluster in OfCluster { row },
        Bucket in OfBucket { row },
        Buckets in OfBuckets { rows },
        AccessKey in OfAccessKey { row },
        AccessKeys in OfAccessKeys { rows },
        User in OfUser { row },
        Users in OfUsers { rows },
        CompletedCall in OfCompletedCall { row },
        Backends in OfBackends { rows },
        Nodes in OfNodes { rows },
        ClusterStatus in OfClusterStatus { row },
        Version in OfVersion { row },
        SelectedParts in OfSelectedParts { parts },
        Upload in OfUpload { row },
        Parts in OfParts { row },
        Epochs in OfEpochs { rows },
        Epoch in OfEpoch { row },
        Garbage in OfGarbage { rows },
        Blobs in OfBlobs { rows },
        Versions in OfVersions { rows },
        ShardBucket in OfShardBucket { row },
        ShardBackends in OfShardBackends { rows },
        BlobOf in OfBlobOf { row },
        Tierings in OfTierings { rows },
        ShardTiering in OfShardTiering { row },
        BucketExtras in OfBucketExtras { row },
        UserGroups in OfUserGroups { rows },
        Restores in OfRestores { rows },
        Webhooks in OfWebhooks { rows },
        Outboxes in OfOutboxes { rows },
        PendingEvents in OfPendingEvents { rows },
        Remotes in OfRemotes { rows },
        RecoveryPointNotes in OfRecoveryPointNotes { rows },
        StoredOperations in OfStoredOperations { rows },
        Switchovers in OfSwitchovers { rows },
        Unsent in OfUnsent { rows },
        Places in OfPlaces { rows },
        Taken in OfTaken { rows },
        Count in OfCount { count },
        Tombstone in OfTombstone { row },
        Tombstones in OfTombstones { rows },
        SourceTotals in OfSourceTotals { row },
        PendingWriteBacks in OfPendingWriteBacks { rows },
        OutOfBandWrites in OfOutOfBandWrites { rows },
        WritePermits in OfWritePermits { rows },
        Roles in OfRoles { rows },
        Shares in OfShares { rows },
        Inventories in OfInventories { rows },
        AuditRecords in OfAuditRecords { rows },
        NamedKeys in OfNamedKeys { rows },
        Revision in OfRevision { revision },
        ChangeRecords in OfChangeRecords { rows },
        Sites in OfSites { view },
        SsoBindings in OfSsoBindings { rows },
        Locations in OfLocations { rows },
        MoveSources in OfMoveSources { rows },
    },
    records {
        Successors { is_tracked, rows },
        SweepView { epoch, kept, garbage },
        Tiers { price_book, tiers },
        Transitions { underway, rows },
        KeyRing { keys, exported },
        UserRules { row, groups },
    },
);
wrapped!(Answer in wire::Answer, answer);

choice!(
    PartSelection => SelectionOneof in selected_parts, "selection of parts",
    records { Bytes { start, end }, Number { number } },
);
embedded!(PartSelection);
record!(PartRange, "range of parts", { offset, parts });

record!(ListObjects => query::List, "list", { bucket, prefix, delimiter, after, limit });
record!(
    ListVersions => query::ListVersions, "list of versions",
    { bucket, prefix, delimiter, key_marker, version_marker, limit }
);
record!(
    ListUploads => query::ListUploads, "list of uploads",
    { bucket, prefix, delimiter, key_marker, upload_marker, limit }
);
record!(ScanPosition, "position of a scan", { bucket, key, version });
record!(ListedObject, "listed object", { key, version });
record!(ListedVersion, "listed version", { key, entry, latest });
record!(ListedUpload, "listed upload", { key, id, upload });
record!(
    Garbage => wire::GarbageRow, "garbage row", { location, size_bytes, moved },
    renamed { ready_at: ready_at_ms }
);

tuple! {
    (u32: generation, NodeId: node, EpochId: epoch) => wire::EpochName, "name of an epoch";
    (Upload: upload, Vec<UploadPart>: parts) => wire::UploadParts, "upload with its parts";
    (Location: location, BlobRow: row) => wire::LocatedBlob, "blob at its location";
    (ScanPosition: position, VersionEntry: entry) => wire::LocatedVersion,
        "version at its position";
    (BackendId: backend, ShardBackend: row) => wire::NamedShardBackend, "backend of a shard";
    (u64: number, Transition: row) => wire::NumberedTransition, "numbered transition";
    (BucketId: bucket, Tiering: row) => wire::TieringOfBucket, "tiering of a bucket";
    (String: webhook, Outbox: row) => wire::OutboxOfWebhook, "outbox of a webhook";
    (u64: number, PendingEvent: row) => wire::NumberedEvent, "numbered event";
}

/// A type that lists contain. Each has a variant of its own in the message of a list item.
trait Listed: Wire {
    fn line(message: Self::Message) -> ItemOneof;

    fn of_line(line: ItemOneof) -> Option<Self::Message>;
}

macro_rules! listed {
    ($($kind:ident in $place:ident),*) => { $(
        impl Listed for $kind {
            fn line(message: Self::Message) -> ItemOneof {
                ItemOneof::$place(message)
            }

            fn of_line(line: ItemOneof) -> Option<Self::Message> {
                match line {
                    ItemOneof::$place(message) => Some(message),
                    _ => None,
                }
            }
        }
    )* };
}

listed!(ListedObject in Object, ListedVersion in Version, ListedUpload in Upload);

impl<T: Listed> Wire for ListPage<T> {
    type Message = wire::ListPage;
    const WHAT: &'static str = "page of a list";

    fn to_wire(&self) -> wire::ListPage {
        let items = self.items.iter().map(|item| match item {
            ListItem::Entry(row) => T::line(row.to_wire()),
            ListItem::Prefix(prefix) => ItemOneof::Prefix(prefix.clone()),
        });
        let items = items.map(|item| wire::ListItem { item: Some(item) }).collect();
        wire::ListPage { items, truncated: self.truncated }
    }

    fn from_wire(message: wire::ListPage) -> Result<Self, ConversionError> {
        let items = message.items.into_iter().map(|item| match item.item {
            Some(ItemOneof::Prefix(prefix)) => Ok(ListItem::Prefix(prefix)),
            Some(line) => {
                let message =
                    T::of_line(line).ok_or(ConversionError::new("a list of something else"))?;
                T::from_wire(message).map(ListItem::Entry)
            }
            None => Err(ConversionError::new("a line of a list is of no known kind")),
        });
        Ok(Self { items: items.collect::<Result<_, _>>()?, truncated: message.truncated })
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        let prefix = any::<String>().prop_map(ListItem::Prefix);
        let item = prop_oneof![prefix, <T as Wire>::values().prop_map(ListItem::Entry)];
        let page = (vec(item, 0..5), any::<bool>());
        page.prop_map(|(items, truncated)| Self { items, truncated }).boxed()
    }
}
