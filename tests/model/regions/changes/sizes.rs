//! The sizes of the model of changes. Each allows only a few kinds of steps, so that all their orders
//! can be searched.

/// How often each thing may happen, in all regions together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    /// PUTs and DELETEs.
    pub writes: u8,
    pub undeletes: u8,
    /// Changes of a legal hold or a retention.
    pub locks: u8,
    /// A lifecycle rule removes a noncurrent version or a lone delete marker.
    pub expiries: u8,
    /// A replication rule is edited or disabled.
    pub edits: u8,
    /// A region is restored or rebuilt, or its bucket is recreated.
    pub disasters: u8,
    /// A region is restored.
    pub restores: u8,
}

pub const NOTHING: Budget =
    Budget { writes: 0, undeletes: 0, locks: 0, expiries: 0, edits: 0, disasters: 0, restores: 0 };

#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub name: &'static str,
    pub about: &'static str,
    pub regions: usize,
    pub budget: Budget,
}

pub const SMALL: [Size; 6] = [
    Size {
        name: "undeletes",
        about: "two regions write twice and undelete once, and a rule expires something",
        regions: 2,
        budget: Budget { writes: 2, undeletes: 1, expiries: 1, ..NOTHING },
    },
    Size {
        name: "lifecycle",
        about: "two regions write and undelete once, and rules expire two things",
        regions: 2,
        budget: Budget { writes: 1, undeletes: 1, expiries: 2, ..NOTHING },
    },
    Size {
        name: "locks",
        about: "two regions change the locks of a version three times",
        regions: 2,
        budget: Budget { locks: 3, ..NOTHING },
    },
    Size {
        name: "edited-rules",
        about: "two regions write and undelete once, and a rule is edited or disabled",
        regions: 2,
        budget: Budget { writes: 1, undeletes: 1, edits: 1, ..NOTHING },
    },
    Size {
        name: "lost-region",
        about: "two regions write and undelete once, and one loses its data",
        regions: 2,
        budget: Budget { writes: 1, undeletes: 1, disasters: 1, ..NOTHING },
    },
    Size {
        name: "restored-lifecycle",
        about: "two regions write once, rules expire two things, and one is restored",
        regions: 2,
        budget: Budget { writes: 1, expiries: 2, restores: 1, ..NOTHING },
    },
];

pub const FULL: [Size; 6] = [
    Size {
        name: "lost-lifecycle",
        about: "two regions write once, rules expire two things, and one loses its data",
        regions: 2,
        budget: Budget { writes: 1, expiries: 2, disasters: 1, ..NOTHING },
    },
    Size {
        name: "three-undeletes",
        about: "three regions write, undelete and expire once",
        regions: 3,
        budget: Budget { writes: 1, undeletes: 1, expiries: 1, ..NOTHING },
    },
    Size {
        name: "three-locks",
        about: "three regions change the locks of a version twice",
        regions: 3,
        budget: Budget { locks: 2, ..NOTHING },
    },
    Size {
        name: "undeletes-full",
        about: "two regions write and undelete twice, and a rule expires something",
        regions: 2,
        budget: Budget { writes: 2, undeletes: 2, expiries: 1, ..NOTHING },
    },
    Size {
        name: "lost-region-full",
        about: "two regions write, undelete and expire once, and one loses its data",
        regions: 2,
        budget: Budget { writes: 1, undeletes: 1, expiries: 1, disasters: 1, ..NOTHING },
    },
    Size {
        name: "lost-locks",
        about: "two regions write and lock once, and one loses its data",
        regions: 2,
        budget: Budget { writes: 1, locks: 1, disasters: 1, ..NOTHING },
    },
];

pub fn named(name: &str) -> Option<Size> {
    SMALL.into_iter().chain(FULL).find(|size| size.name == name)
}
