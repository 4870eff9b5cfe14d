//! The table of rejections: the valid refusals of commands, each with its kind, its retry behaviour and its message.
//! The router maps them to S3 errors.

/// Hands the table to another macro. A row has the name, the [`RejectionKind`], the [`Retry`] and the
/// text for people.
macro_rules! with_rejections {
    ($then:ident) => {
        $then! {
            AlreadyInitialised: Taken, Final, "the cluster is initialised already";
            NotInitialised: Unmet, Again, "the group is not initialised yet";
            BucketAlreadyExists: Taken, Final, "the bucket name is taken by another owner";
            BucketAlreadyOwnedByYou: Taken, Final, "you own this bucket already";
            NoSuchBucket: Missing, Final, "no such bucket";
            BucketNotEmpty: Unmet, Final, "the bucket is not empty";
            OperationAborted: Overtaken, Again, "the bucket is being deleted or changed; try again";
            NoSuchKey: Missing, Final, "no such key";
            NoSuchVersion: Missing, Final, "no such version";
            MethodNotAllowed: Unmet, Final,
                "the specified method is not allowed against a delete marker";
            NoSuchUpload: Missing, Final, "no such upload";
            PreconditionFailed: Unmet, Final, "a precondition failed";
            InvalidPart: Invalid, Final,
                "a listed part does not exist or has another ETag or checksum";
            InvalidPartOrder: Invalid, Final, "parts are not listed in ascending order";
            EntityTooSmall: Invalid, Final, "a part other than the last is smaller than 5 MiB";
            EntityTooLarge: Invalid, Final, "the object would be larger than 5 TiB";
            BadDigest: Invalid, Final, "the object size or checksum differs from the one announced";
            NoSuchUser: Missing, Final, "no such user";
            NoSuchAccessKey: Missing, Final, "no such access key";
            AlreadyExists: Taken, Final, "the name or id exists already";
            NotDue: Unmet, Again, "the cluster's clocks say that it is too early";
            NoSuchBackend: Missing, Final, "no such backend";
            NoSuchEpoch: Missing, Final, "no such epoch";
            /// The proposer saw an older configuration of the bucket or backend than this shard: it has to
            /// read it again and retry.
            StaleConfig: Overtaken, Again, "the configuration changed meanwhile";
            /// The proposer saw a newer configuration than this shard: it has to wait and retry.
            ConfigAhead: Overtaken, Again, "the shard has not learned of the configuration yet";
            /// The bytes were written in an epoch that is closed: they have to be uploaded again.
            EpochClosed: Overtaken, Again, "the write epoch is closed";
            /// `not_after` has passed; nothing was changed.
            Expired: Late, Again, "the command came too late and changed nothing";
            /// The client has already sent a later attempt of the same call.
            LateAttempt: Late, Final, "the request arrived after its own retry and changed nothing";
            /// The same bytes were proposed before, and the answer is no longer known.
            Unknown: Forgotten, Again, "the outcome of this request is no longer known";
            /// This group does not take such commands, or the fields contradict each other.
            Malformed: Invalid, Again, "malformed command";
            NoSuchNode: Missing, Final, "no such node";
            NodeRemoved: Unmet, Final,
                "the node was removed from the cluster; to return, it must join as a new node";
            InvalidToken: Denied, Final,
                "the join token is unknown or has expired, or was revoked; make another with `vaultaire cluster token`";
            TokenUsed: Denied, Final,
                "the join token was used already: each admits one node; make another with `vaultaire cluster token`";
            MembershipChanging: Overtaken, Again,
                "another change of the membership is under way; wait until `vaultaire cluster members` shows it done";
            LastVoter: Unmet, Final, "the cluster would be left without a voter";
            /// The copy that was read is gone meanwhile, or the target backend has a copy already.
            Superseded: Overtaken, Again,
                "the object or its copies changed meanwhile; nothing is lost";
            WrongBackendState: Unmet, Again,
                "the backend cannot change to that state: it must be drained before it is \
                 removed, and a lost or removed backend cannot be reactivated";
            NotTiered: Unmet, Again,
                "the bucket's objects cannot move to that tier: see `vaultaire tier bucket`";
            OverBudget: Unmet, Again,
                "the move would exceed the bucket's risk budget";
            ObjectLocked: Unmet, Final, "the version is retained or under a legal hold";
            NoSuchGroup: Missing, Final, "no such group";
            GroupNotEmpty: Unmet, Again, "the group has members; remove them first";
            /// The proposer can ask for a larger share, and repeat the command.
            QuotaExceeded: Unmet, Again, "the quota would be exceeded";
            NoSuchWebhook: Missing, Final, "no such webhook";
            WebhookInUse: Unmet, Again,
                "a bucket reports to the webhook; remove it from the bucket's notifications first";
            NotArchived: Unmet, Final, "the object is not archived";
            RestoreUnderway: Unmet, Again, "the object is being restored already";
            UnknownBytes: Unmet, Again,
                "unreferenced data has not been reviewed since the cluster was recovered or \
                 restored: `vaultaire cluster reconcile` lists it";
            NoSuchRemote: Missing, Final, "no such remote";
            RemoteInUse: Unmet, Again,
                "a bucket replicates to the remote; end that first with `vaultaire bucket replicate BUCKET --to REMOTE --stop`";
            /// For a rule, or for a replica that arrives.
            Unversioned: Unmet, Again, "the bucket must have versioning enabled";
            Replicating: Unmet, Again, "the bucket has replication rules, which require versioning";
            OtherVersion: Unmet, Again,
                "the key has another version with this id, or another null version";
            NoSuchRole: Missing, Final, "no such role";
            RoleAndRemote: Taken, Final,
                "a role and a remote cannot have the same name, since replication rules name remotes as roles";
            TooManySessions: Unmet, Again, "there are too many sessions that have not expired yet";
            NoSuchNamedKey: Missing, Final, "no key has this name";
            NamedKeyInUse: Unmet, Again,
                "a bucket encrypts its new objects with the key; change that with PutBucketEncryption first";
            Adopted: Unmet, Final,
                "the bucket is adopted, so its objects and their settings are in the source \
                 bucket; `vaultaire adopt status` shows it, `vaultaire unadopt` detaches it, and \
                 `--mode own` and `vaultaire adopt finish` migrate it";
            NotAdopted: Unmet, Final, "the bucket is not adopted: its objects are the cluster's own";
            Owned: Unmet, Again,
                "the bucket is being migrated, so the source bucket may lack objects; roll the \
                 migration back first with `vaultaire adopt BUCKET --mode shared`";
            NoSuchShare: Missing, Final, "no such link";
            TooManyShares: Unmet, Again, "a user has 1,000 links at most; revoke one first";
            NoSuchInventory: Missing, Final, "no such inventory; `vaultaire analytics inventory list` shows them";
            TooManyLinks: Unmet, Again,
                "site replication would exceed 1,000 pairs of a bucket and a destination; delete a bucket, or exclude one with `vaultaire site bucket BUCKET --exclude`";
            TooManyInventories: Unmet, Again, "a bucket has 20 inventories at most; delete one first";
            WebhookNameTaken: Unmet, Again, "a webhook and a database cannot have the same name; choose another";
            RevisionMismatch: Overtaken, Again,
                "it was changed after it was read; review its current state and try again";
            UserDisabled: Unmet, Again,
                "the user is disabled; an administrator can run `vaultaire user enable`";
            UserDeleted: Unmet, Again,
                "the user was deleted; an administrator can run `vaultaire user create`, and `vaultaire user link` for an SSO account";
            OwnUser: Unmet, Again,
                "you cannot disable or delete your own user; ask another administrator, or use the command line";
            WiderThanCaller: Unmet, Again,
                "it would have more permissions or a later expiry than the access key that you signed in with";
            SharingDisabled: Unmet, Again,
                "share links are turned off for this bucket or cluster; see `vaultaire bucket share settings`";
            ShareTooLong: Unmet, Again,
                "the link would exceed the maximum lifetime; see `vaultaire bucket share settings`";
            UserOwnsBuckets: Unmet, Again,
                "the user owns buckets; transfer them with `vaultaire bucket transfer BUCKET --to USER`";
            TooManyKeys: Unmet, Again,
                "users can create access keys for themselves up to a total of 100; delete one first";
            AccountLinked: Taken, Again,
                "the SSO account is linked to another user; run `vaultaire user unlink` for that user first";
        }
    };
}

macro_rules! declare {
    ($($(#[$doc:meta])* $name:ident: $kind:ident, $retry:ident, $text:literal;)*) => {
        /// A valid refusal of a command.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
        pub enum Rejection {
            $($(#[$doc])* #[error($text)] $name,)*
        }

        impl Rejection {
            pub fn kind(self) -> RejectionKind {
                match self {
                    $(Self::$name => RejectionKind::$kind,)*
                }
            }

            pub fn retry(self) -> Retry {
                match self {
                    $(Self::$name => Retry::$retry,)*
                }
            }
        }
    };
}

with_rejections!(declare);

/// The categories of rejections that a client of the admin API can distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionKind {
    Missing,
    Taken,
    /// Something else must happen first.
    Unmet,
    Denied,
    /// A concurrent change has intervened.
    Overtaken,
    Late,
    Forgotten,
    Invalid,
}

/// How a rejected request is handled when it is proposed again. `apply` depends on this, so it never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The retry gets the stored rejection.
    Final,
    /// The retry is evaluated again.
    Again,
}
