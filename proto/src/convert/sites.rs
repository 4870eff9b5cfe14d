//! Converts the rows, the command and the calls of site replication to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::site::call::{
    BucketObstacle, BucketSurvey, DatedVersion, Deletion, DeletionPosition, MirrorSurvey,
    SharedBucketLock, SiteAnswer, SiteCall, SiteCondition, SiteDirection, SiteObstacles,
    SiteRequest,
};
use crate::site::change::{SiteChange, SiteQuery};
use crate::site::digest::{Agreement, SharedName, VersionDigest, VersionRange};
use crate::site::entry::{FieldDigest, LocalState, SiteEntry};
use crate::site::field::{SiteReference, SiteSecret};
use crate::site::membership::{PeerProgress, SiteMember, SiteMembership, SiteView};
use crate::site::problem::Problem;
use crate::site::register::{Register, Stamp, StampedValue};
use crate::site::subject::Subject;
use crate::wire::v1 as wire;
use crate::wire::v1::site_answer::{self, Answer as AnswerOneof};
use crate::wire::v1::site_call::{self, Request as RequestOneof};
use crate::wire::v1::site_change::{self, Change as ChangeOneof};
use crate::wire::v1::site_problem::{self, Problem as ProblemOneof};
use crate::wire::v1::site_query::{self, Query as QueryOneof};

record!(Subject, "subject of an entry", { kind, name });
record!(Stamp, "stamp", { sequence, writer });
record!(StampedValue, "stamped value", { stamp, value });
record!(Register, "register", { field, seen, values });
record!(FieldDigest, "digest of a field", { field, digest });
choice!(
    Problem => ProblemOneof in site_problem, "problem of an entry",
    units [
        NotSetUp, BeingDeleted, AdoptedName, DifferentOwners, KeptForOwner, KeptNotEmpty,
        InvalidName, ReplicationKey, AccountBlocked, Forwarding, NeedsReview, NotCompared,
        MigratedName,
    ],
    records {
        Awaits { subject },
        DeletedOwner { user },
        MissingKey { key },
        NamedByPolicy { bucket },
        OwnsBucket { bucket },
        NamesDeletedUser { user },
        LostGroup { group },
        Rejected { rejection },
    },
);
wrapped!(Problem in wire::SiteProblem, problem);
record!(
    LocalState, "local state of an entry", { sequence, epoch, digests, is_kept, compared_epoch, problem },
    renamed { problem_since: problem_since_ms },
    absent Some(Self::default())
);
record!(SiteEntry, "site entry", { subject, epoch, registers, local });
record!(SiteSecret, "secret of an entry", { purpose, bytes });
record!(SiteReference, "reference to a user", { name, epoch });

record!(
    SiteMember, "site",
    { name, cluster, url, authority, access_key, is_pending, token, public_key }
);
record!(PeerProgress, "progress of a site", { access_key, pulled, acknowledged, agreement });
record!(
    Agreement, "agreement with a site", { differences, bucket, key },
    renamed { agreed_at: agreed_at_ms },
    absent Some(Self::default())
);
record!(
    SiteMembership, "site membership",
    { name, access_key, phase, sequence, peers, is_restored, encrypted_private_key, is_filling, removed_keys, removed_by, start },
    renamed { joined_at: joined_at_ms }
);
record!(SiteView, "view of sites", { membership, entries });

choice!(
    SiteChange => ChangeOneof in site_change, "change of sites",
    units [EndFilling, Mirror],
    records {
        Begin { member, encrypted_private_key, known, excluded, is_empty },
        Admit { member, encrypted_secret },
        Remove { name },
        Withdraw { name },
        AcceptKey { access_key, encrypted_secret },
        Connect { remote },
        Advance { phase },
        Publish { subjects },
        Merge { entry },
        Retry { subject },
        NoteProgress { access_key, pulled, acknowledged },
        Exclude { bucket },
        NoteCompared { bucket, epoch },
        Include { bucket },
        SetOption { bucket, field, is_on },
        Restate { subject, fields },
        NoteRemoval { access_key, by },
        NoteAgreement { access_key, agreement },
    },
);
wrapped!(SiteChange in wire::SiteChange, change);
choice!(
    SiteQuery => QueryOneof in site_query, "query about sites",
    units [Members],
    records {
        Entry { subject },
        Changes { after, limit },
        Entries { after, limit },
        Attention { after, limit },
        Inventory { after, limit },
    },
);
wrapped!(SiteQuery in wire::SiteQuery, query);

record!(SiteCall, "call of a site", { level, request });
choice!(
    SiteRequest => RequestOneof in site_call, "request of a site",
    units [Status, GetCondition, PlanMirroring],
    records {
        Describe { after },
        Check { member },
        Admit { member },
        Pull { after, is_audit, waits },
        Remove { access_key },
        List { bucket, after },
        Inspect { bucket },
        Compared { bucket, epoch },
        Deletions { bucket, from, to },
        Current { bucket, keys },
        AcceptWrites { switchover },
        Digest { range },
        ListSlots { range, slots },
        Recheck { bucket, versions, repairs },
        Unknown { bucket, versions },
        OldReplicas { bucket, after },
    },
);
embedded!(SiteRequest);
choice!(
    SiteAnswer => AnswerOneof in site_answer, "answer of a site",
    units [Done],
    records {
        Refused { reason },
        Entries { entries, until, has_more },
        Checked { cluster, conflicts, buckets, obstacles },
        Inspected { owner, obstacle, epoch, is_kept },
        Status { directions, notes },
        Listed { versions, has_more, has_unordered_versions },
        Deleted { deletions, next },
        Current { objects, has_objects },
        Condition { condition },
        Planned { buckets },
        Digested { until, sums },
        Versions { versions },
        OldReplicas { versions, next, was_shared },
    },
);
wrapped!(SiteAnswer in wire::SiteAnswer, answer);
record!(
    SiteCondition, "condition of a site",
    { obstacle, request_problem, blocking_switchover, unapplied_change, encrypts_all, buckets, key_names }
);
record!(SharedName, "name of a shared bucket", { name, lineage });
record!(VersionRange, "range of versions", { bucket, after, until }, renamed { cutoff: cutoff_ms });
record!(VersionDigest, "digest of a version", { key, id, null, hash });
record!(MirrorSurvey, "survey for mirroring", { name, expiration, retention, erased_elsewhere });
record!(SharedBucketLock, "lock of a shared bucket", { name, retention });
record!(BucketObstacle, "obstacle of a bucket", { bucket, reason, is_warning });
record!(SiteObstacles, "obstacles of a site", { buckets, key_names });
record!(Deletion, "deletion", { key, id, is_erasure });
record!(DeletionPosition, "position among deletions", { shard, after });
record!(DatedVersion, "dated version", { key, id }, renamed { modified: modified_ms });
record!(
    BucketSurvey, "survey of a bucket",
    {
        name, objects, size_bytes, egress_nano_usd, reading_nano_usd, is_versioned, has_unordered_versions,
        is_linked,
    }
);
record!(
    SiteDirection, "direction between sites",
    {
        to, pending_changes, change_lag_ms, pending_versions, version_lag_ms, blocked_versions,
        copying_buckets, note, has_unsent_buckets, lacks_recovery_point, agreement,
    }
);
