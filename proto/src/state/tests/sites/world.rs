//! Control groups as sites, with the steps that their workers would take.

use serde_json::json;

use crate::command::changes::UserRulesChange;
use crate::command::identity::IdentityChange;
use crate::command::{NewBucket, Operation};
use crate::id::{ClusterId, UserId};
use crate::level::SITES_LEVEL;
use crate::name::BucketName;
use crate::response::Response;
use crate::row::Bucket;
use crate::row::replication::Remote;
use crate::site::change::{SiteChange, SiteQuery};
use crate::site::entry::{LocalState, SiteEntry};
use crate::site::membership::{JoinPhase, KEY_PREFIX, SiteMember, SiteView};
use crate::site::subject::{Subject, SubjectKind};
use crate::state::key::{self, Prefix};
use crate::state::site::query;
use crate::state::tests::control::Control;
use crate::state::{rows, session};

const ALL: usize = usize::MAX;
const ROUNDS_MAX: usize = 12;

pub struct Site {
    pub name: &'static str,
    pub control: Control,
    /// What its shards answer when a bucket is deleted.
    pub has_data: bool,
}

pub fn allow(actions: &[&str]) -> String {
    let statement = |action| json!({ "Effect": "Allow", "Action": action, "Resource": "*" });
    json!({ "Version": "2012-10-17", "Statement": actions.iter().map(statement).collect::<Vec<_>>() }).to_string()
}

pub fn member(name: &str) -> SiteMember {
    SiteMember {
        name: name.into(),
        cluster: ClusterId([name.as_bytes()[0]; 16]),
        url: format!("https://{name}.example.com"),
        authority: String::new(),
        access_key: format!("{KEY_PREFIX}{name}"),
        is_pending: false,
        token: String::new(),
        public_key: Vec::new(),
    }
}

pub fn joined<const COUNT: usize>(names: [&'static str; COUNT]) -> [Site; COUNT] {
    let mut sites = names.map(Site::alone);
    for index in 0..COUNT {
        if index > 0 {
            sites[0].admit(member(names[index]));
        }

        let known = sites[0].view(SiteQuery::Members).entries;
        sites[index].begin(known);
        exchange(&mut sites[..=index]);
        sites[index].change(SiteChange::Advance { phase: JoinPhase::Joined });
    }
    sites
}

/// Lets all sites read each other until nothing changes any more.
pub fn exchange(sites: &mut [Site]) {
    let state = |sites: &[Site]| {
        sites
            .iter()
            .map(|site| site.view(SiteQuery::Entries { after: None, limit: ALL }))
            .collect::<Vec<_>>()
    };
    for _ in 0..ROUNDS_MAX {
        let before = state(sites);
        for from in 0..sites.len() {
            let changes = sites[from].changes();
            sites.iter_mut().for_each(|site| site.receive(&changes));
        }
        if state(sites) == before {
            return;
        }
    }
    panic!("the sites keep changing each other");
}

impl Site {
    /// A cluster that is not a site yet.
    pub fn alone(name: &'static str) -> Self {
        let mut site = Self { name, control: Control::new(), has_data: false };
        site.accepts(Operation::RaiseCommandLevel { command_level: SITES_LEVEL });
        site
    }

    pub fn admit(&mut self, member: SiteMember) {
        self.change(SiteChange::Admit { member, encrypted_secret: vec![1] });
    }

    pub fn begin(&mut self, known: Vec<SiteEntry>) {
        let member = member(self.name);
        self.change(SiteChange::Begin {
            member,
            encrypted_private_key: vec![1],
            known,
            excluded: Vec::new(),
            is_empty: false,
        });
    }

    #[track_caller]
    pub fn accepts(&mut self, operation: impl Into<Operation>) {
        let response = self.run(operation.into());
        assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
    }

    /// Applies a command, and settles the buckets that it has changed.
    pub fn run(&mut self, operation: Operation) -> Response {
        self.control.now += 1;
        let response = self.control.run(operation);

        let unsettled = |site: &Self| {
            let all: Vec<Bucket> = rows::all(&site.control.tables, &key::all(Prefix::Bucket));
            all.into_iter().find(|row| !row.settled)
        };
        while let Some(Bucket { id, generation, .. }) = unsettled(self) {
            self.control.run(Operation::SettleBucket {
                bucket: id,
                generation,
                empty: !self.has_data,
            });
        }
        response
    }

    #[track_caller]
    pub fn change(&mut self, change: SiteChange) {
        self.accepts(Operation::ChangeSites(change));
    }

    pub fn view(&self, query: SiteQuery) -> SiteView {
        query::answer(&self.control.tables, &query)
    }

    pub fn changes(&self) -> Vec<SiteEntry> {
        let entries = self.view(SiteQuery::Changes { after: 0, limit: ALL }).entries;
        entries
            .into_iter()
            .map(|entry| SiteEntry { local: LocalState::default(), ..entry })
            .collect()
    }

    /// A site that has left rejects these commands.
    pub fn receive(&mut self, entries: &[SiteEntry]) {
        for entry in entries {
            self.run(Operation::ChangeSites(SiteChange::Merge { entry: entry.clone() }));
        }
        for entry in self.attention() {
            self.run(Operation::ChangeSites(SiteChange::Retry { subject: entry.subject }));
        }

        for member in self.view(SiteQuery::Members).entries.iter().filter_map(SiteEntry::member) {
            let accept =
                SiteChange::AcceptKey { access_key: member.access_key, encrypted_secret: vec![1] };
            self.run(Operation::ChangeSites(accept));

            let access_key = format!("{KEY_PREFIX}{}", self.name);
            let remote = Remote { name: member.name, access_key, ..Remote::default() };
            self.run(Operation::ChangeSites(SiteChange::Connect { remote }));
        }
    }

    pub fn entry(&self, subject: &Subject) -> Option<SiteEntry> {
        self.view(SiteQuery::Entry { subject: subject.clone() }).entries.pop()
    }

    pub fn attention(&self) -> Vec<SiteEntry> {
        self.view(SiteQuery::Attention { after: None, limit: ALL }).entries
    }

    pub fn user(&self, name: &str) -> Option<UserId> {
        rows::user::by_name(&self.control.tables, name).map(|user| user.id)
    }

    pub fn bucket(&self, name: &str) -> Option<Bucket> {
        rows::bucket::by_name(&self.control.tables, &BucketName::parse(name).unwrap())
    }

    pub fn can_sign(&self, access_key: &str) -> bool {
        session::key_with_rules(&self.control.tables, access_key).is_some()
    }

    pub fn destinations(&self, name: &str) -> Vec<String> {
        let extras = rows::bucket::extras(&self.control.tables, self.bucket(name).unwrap().id);
        extras.replication.rules.into_iter().map(|rule| rule.remote).collect()
    }

    pub fn add_user(&mut self, name: &str) {
        self.accepts(new_user(name));
    }

    pub fn add_key(&mut self, user: &str, access_key: &str) {
        let user = self.user(user).unwrap();
        self.accepts(Operation::CreateAccessKey {
            user,
            access_key: access_key.into(),
            encrypted_secret: vec![1],
        });
    }

    pub fn add_bucket(&mut self, owner: &str, name: &str) {
        self.accepts(new_bucket(self.user(owner).unwrap(), name));
    }

    pub fn set_bucket_policy(&mut self, name: &str, policy: &str) {
        let bucket = self.bucket(name).unwrap().id;
        self.accepts(Operation::SetPolicy { bucket, policy: policy.into() });
    }

    pub fn set_policy(&mut self, user: &str, policy: &str) {
        let change =
            UserRulesChange::UserPolicy { user: self.user(user).unwrap(), policy: policy.into() };
        self.accepts(Operation::ChangeUserRules(change));
    }
}

/// Includes a bucket at one site, after a comparison of all copies.
pub fn include(sites: &mut [Site], at: usize, name: &str) {
    let epoch = sites[at].entry(&SubjectKind::Bucket.named(name)).unwrap().epoch;
    for site in sites.iter_mut() {
        site.change(SiteChange::NoteCompared { bucket: name.into(), epoch });
    }

    sites[at].change(SiteChange::Include { bucket: name.into() });
}

pub fn new_user(name: &str) -> Operation {
    let name = name.to_owned();
    IdentityChange::CreateUser {
        name,
        policy: String::new(),
        groups: Vec::new(),
        is_restricted: false,
    }
    .into()
}

pub fn new_bucket(owner: UserId, name: &str) -> Operation {
    Operation::CreateBucket(NewBucket::plain(
        BucketName::parse(name).unwrap(),
        owner,
        String::new(),
    ))
}
