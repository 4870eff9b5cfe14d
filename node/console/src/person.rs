//! The signed-in user, and that user's permissions on the cluster.

#[derive(Clone)]
pub struct Person {
    /// `users/alice`.
    pub user: String,
    pub right: ClusterRight,
}

/// Each includes the one before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterRight {
    None,
    View,
    Operate,
}
