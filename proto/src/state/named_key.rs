//! Encryption keys that clients select by name (SSE-KMS), in the control group. As in the key ring, key material is
//! never deleted.

use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::BucketExtras;
use crate::row::named_key::{self, NUMBER_MIN, NamedKey, OF_RING};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{rows, site_changes};
use crate::tables::Reader;

/// All keys, including deleted ones, or the key that currently has this name.
pub fn named(reader: &dyn Reader, name: Option<&str>) -> Vec<NamedKey> {
    let Some(name) = name else { return rows::all(reader, &key::all(Prefix::NamedKey)) };
    let mut keys: Vec<NamedKey> = rows::all(reader, &key::named_keys(name));
    keys.retain(|row| row.name == name && !row.is_deleted);
    keys
}

/// Whether a key ID refers to an existing key.
pub(crate) fn exists(reader: &dyn Reader, id: &str) -> bool {
    let name = named_key::name_of(id);
    name == OF_RING || !named(reader, Some(name)).is_empty()
}

/// Adds a key. For an existing key, only the connection settings of its key manager change.
pub(crate) fn put(context: &mut Context<'_>, new: &NamedKey) -> ApplyResult {
    if new.name.is_empty() || new.number < NUMBER_MIN || new.encrypted_key.is_empty() {
        return Err(Rejection::Malformed);
    }
    let all = named(context.tables, None);
    let row = match all.iter().find(|row| row.number == new.number) {
        Some(row) if (&row.name, &row.encrypted_key) == (&new.name, &new.encrypted_key) => {
            NamedKey { manager: new.manager.clone(), ..row.clone() }
        }
        None if new.is_deleted || !exists(context.tables, &new.name) => {
            NamedKey { created: context.now, ..new.clone() }
        }
        Some(_) | None => return Err(Rejection::AlreadyExists),
    };
    rows::put(context.tables, key::named_key(&row.name, row.number), &row);
    site_changes::publish_key_names(context);
    Ok(Response::Done)
}

/// Frees the name of a key that no bucket is configured to use. The proposer has searched for objects that it
/// encrypts.
pub(crate) fn delete(context: &mut Context<'_>, name: &str) -> ApplyResult {
    let row = named(context.tables, Some(name)).pop().ok_or(Rejection::NoSuchNamedKey)?;
    let extras: Vec<BucketExtras> = rows::all(context.tables, &key::all(Prefix::BucketExtras));
    let mut asked = extras.iter().filter_map(|extras| extras.encryption.key_id.as_deref());
    if asked.any(|id| named_key::name_of(id) == name) {
        return Err(Rejection::NamedKeyInUse);
    }
    let row = NamedKey { is_deleted: true, ..row };
    rows::put(context.tables, key::named_key(name, row.number), &row);
    site_changes::publish_key_names(context);
    Ok(Response::Done)
}

/// Replaces the ciphertext of a key. Its proposer has checked that both decrypt to the same key.
pub(crate) fn rewrap(
    context: &mut Context<'_>,
    number: u32,
    former: &[u8],
    encrypted_key: &[u8],
) -> ApplyResult {
    let row = named(context.tables, None).into_iter().find(|row| row.number == number);
    let row = row.ok_or(Rejection::NoSuchNamedKey)?;
    if encrypted_key.is_empty() || row.manager.is_none() {
        return Err(Rejection::Malformed);
    }
    if row.encrypted_key != former {
        return Err(Rejection::RevisionMismatch);
    }

    let row = NamedKey { encrypted_key: encrypted_key.to_vec(), ..row };
    rows::put(context.tables, key::named_key(&row.name, number), &row);
    Ok(Response::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;
    use crate::state::tests::control::Control;

    #[test]
    fn no_key_is_ever_replaced_or_forgotten() {
        let mut control = Control::new();
        let put = |number: u32, byte| {
            let (name, number) = ("pay".to_owned(), NUMBER_MIN | number);
            let key = NamedKey { name, number, encrypted_key: vec![byte], ..NamedKey::default() };
            Operation::PutNamedKey(key)
        };
        let taken = Response::Rejected(Rejection::AlreadyExists);
        assert_eq!(control.run(put(1, 1)), Response::Done);
        assert_eq!(control.run(put(1, 2)), taken);
        assert_eq!(control.run(put(2, 2)), taken);
        assert_eq!(control.run(Operation::DeleteNamedKey { name: "pay".into() }), Response::Done);
        assert_eq!(control.run(put(1, 1)), Response::Done);
        assert!(!exists(&control.tables, "pay"), "a late repeat does not bring it back");
        assert_eq!(control.run(put(2, 2)), Response::Done);
        let bytes: Vec<_> =
            named(&control.tables, None).into_iter().map(|row| row.encrypted_key).collect();
        assert_eq!(bytes, [[1], [2]]);
    }
}
