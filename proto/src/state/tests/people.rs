//! Audit records, shared links and accounts of identity providers.

use crate::command::Operation;
use crate::id::{BucketId, UserId};
use crate::policy::NO_PERMISSIONS;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::audit::Attribution;
use crate::row::share::{Share, ShareStanding};
use crate::state::audit::{self, RECORDS_MAX};
use crate::state::rows;
use crate::state::share::{self, SHARES_MAX};
use crate::state::tests::control::Control;
use crate::time::TimeMs;

fn about(subject: &str) -> Attribution {
    Attribution { user: Some(UserId(7)), subject: subject.to_owned(), ..Attribution::default() }
}

fn enrol(control: &mut Control, subject: &str, name: &str) -> Option<UserId> {
    let enrol =
        Operation::EnrolAccount { issuer: "i".into(), subject: subject.into(), name: name.into() };
    if let Response::User(user) = control.run(enrol) { Some(user.id) } else { None }
}

#[test]
fn only_an_accepted_change_leaves_a_record() {
    let mut control = Control::new();
    let create = Operation::CreateUser { name: "ann".into() }.attributed(about("users/Ann"));
    assert!(matches!(control.run(create.clone()), Response::User(_)));
    assert_eq!(control.run(create), Response::Rejected(Rejection::AlreadyExists));
    let found = |user, text| audit::search(&control.tables, u64::MAX, (user, text), 9).len();
    assert_eq!([found(None, ""), found(Some(UserId(7)), "aNN")], [1, 1]);
    assert_eq!([found(None, "bob"), found(Some(UserId(8)), "")], [0, 0]);
}

#[test]
fn the_latest_records_stay_in_order_when_slots_are_used_again() {
    let mut control = Control::new();
    for _ in 0..RECORDS_MAX + 3 {
        control.run(Operation::CompareRows.attributed(about("")));
    }
    for before in [0, 2, 3, 5, RECORDS_MAX, RECORDS_MAX + 1, u64::MAX] {
        let found = audit::search(&control.tables, before, (None, ""), usize::MAX);
        let expected = (3..before.min(RECORDS_MAX + 3)).rev();
        assert!(found.iter().map(|row| row.number).eq(expected), "before {before}");
    }
}

#[test]
fn an_account_keeps_its_user_and_never_gets_that_of_another() {
    let mut control = Control::new();
    let ann = enrol(&mut control, "1", "ann").unwrap();
    assert_eq!(rows::user_rules::of(&control.tables, ann).policy, NO_PERMISSIONS);
    assert_eq!(enrol(&mut control, "1", "renamed"), Some(ann));
    assert_eq!(enrol(&mut control, "2", "ann"), None);
}

#[test]
fn expired_links_make_room_for_new_ones() {
    let mut control = Control::new();
    let user = enrol(&mut control, "1", "ann").unwrap();
    let put = |number: usize| {
        Operation::PutShare(Share {
            user,
            id: number.to_string(),
            bucket: BucketId(1),
            key: "k".into(),
            is_folder: false,
            version: String::new(),
            created: TimeMs(0),
            expires: TimeMs(10 + number as u64),
            standing: ShareStanding::Legacy,
            exemption: 0,
        })
    };
    (0..SHARES_MAX).for_each(|number| assert_eq!(control.run(put(number)), Response::Done));
    assert_eq!(control.run(put(SHARES_MAX)), Response::Rejected(Rejection::TooManyShares));
    control.now = 11;
    assert_eq!(control.run(put(SHARES_MAX)), Response::Done);
    assert_eq!(share::of(&control.tables, user, None).len(), SHARES_MAX - 1);
}
