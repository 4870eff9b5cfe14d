//! Converts S3 inventory configurations and PostgreSQL destinations to and from protobuf.

use super::shape::{ConversionError, Field, Wire};
use crate::row::inventory::{Database, Inventory, InventoryDestination, NightlyRun};
use crate::wire::v1 as wire;

record!(Inventory, "inventory", { bucket, id, is_enabled, is_weekly, has_all_versions, prefix, fields, destination, run });
record!(InventoryDestination, "destination of an inventory", { bucket, owner, account, prefix, is_csv, key_id });
record!(Database, "database", { authority, load, problem });
record!(
    NightlyRun, "nightly run", { problem, rows },
    renamed { configured: configured_ms, tried: tried_ms, completed: completed_ms }
);
