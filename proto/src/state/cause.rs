//! Describes who caused a change and what happened, for the event notifications that the change produces.

use crate::row::events::Initiator;

/// The value that AWS gives as the source address for its own actions.
const OWN_WORK: &str = "s3.amazonaws.com";

/// Why a command is carried out.
#[derive(Clone, Debug)]
pub(crate) enum Cause {
    Request(Initiator),
    Lifecycle,
    Replication,
}

/// What has happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Happening {
    Created,
    Removed,
    MarkerCreated,
    Tagged,
    AclChanged,
    Retained,
    SentToTier,
    RestoreRequested,
    Restored,
    RestoreExpired,
    ReplicationFailed,
}

impl Cause {
    /// The event's name without `s3:`.
    pub(crate) fn name(&self, happening: Happening) -> String {
        let removal = match self {
            Self::Request(_) | Self::Replication => "ObjectRemoved",
            Self::Lifecycle => "LifecycleExpiration",
        };
        let how = match self {
            Self::Request(initiator) if !initiator.how.is_empty() => initiator.how.as_str(),
            Self::Request(_) | Self::Lifecycle | Self::Replication => "Put",
        };
        match happening {
            Happening::Created => format!("ObjectCreated:{how}"),
            Happening::Removed => format!("{removal}:Delete"),
            Happening::MarkerCreated => format!("{removal}:DeleteMarkerCreated"),
            Happening::Tagged => format!("ObjectTagging:{how}"),
            Happening::AclChanged => "ObjectAcl:Put".to_owned(),
            Happening::Retained => "ObjectRetention:Put".to_owned(),
            Happening::SentToTier => "LifecycleTransition".to_owned(),
            Happening::RestoreRequested => "ObjectRestore:Post".to_owned(),
            Happening::Restored => "ObjectRestore:Completed".to_owned(),
            Happening::RestoreExpired => "ObjectRestore:Delete".to_owned(),
            Happening::ReplicationFailed => "Replication:OperationFailedReplication".to_owned(),
        }
    }

    pub(crate) fn initiator(&self) -> Initiator {
        match self {
            Self::Request(initiator) => initiator.clone(),
            Self::Lifecycle | Self::Replication => {
                Initiator { address: OWN_WORK.to_owned(), ..Initiator::default() }
            }
        }
    }
}
