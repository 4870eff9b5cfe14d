//! Samples of audit records, shared links and their commands.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, USER, entry};
use crate::command::Operation;
use crate::level::AUDIT_LEVEL;
use crate::row::audit::{Attribution, AuditRecord};
use crate::row::share::{Share, ShareStanding};

pub fn check(golden: &mut Golden) {
    let attribution = Attribution {
        user: Some(USER),
        access_key: "AK".into(),
        via: "S3".into(),
        address: "192.0.2.1".into(),
        action: "DeleteObject".into(),
        subject: "s3://photos/a".into(),
        principal: String::new(),
        details: String::new(),
        assumed_by: None,
    };
    let share = Share {
        user: USER,
        id: "1f".into(),
        bucket: BUCKET,
        key: "a/".into(),
        is_folder: true,
        version: "null".into(),
        created: NOW,
        expires: NOW.plus_ms(1),
        standing: ShareStanding::Legacy,
        exemption: 0,
    };
    golden.check(
        "audit_record",
        &AuditRecord { number: 3, at: NOW, attribution: attribution.clone() },
    );
    golden.check("share", &share);

    let of_role = Attribution { assumed_by: Some(USER), ..Attribution::default() };
    assert_eq!(Operation::NoteChange(of_role.clone()).profile().level, 23);
    golden.check("audit_record.of_role", &AuditRecord { number: 3, at: NOW, attribution: of_role });

    for (name, operation) in [
        ("attributed", Operation::RevokeSessions { user: USER }.attributed(attribution.clone())),
        ("note_change", Operation::NoteChange(attribution)),
        ("put_share", Operation::PutShare(share)),
        ("delete_share", Operation::DeleteShare { user: USER, id: "1f".into() }),
        (
            "enrol_account",
            Operation::EnrolAccount { issuer: "i".into(), subject: "s".into(), name: "ann".into() },
        ),
    ] {
        assert_eq!(operation.profile().level, AUDIT_LEVEL, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
