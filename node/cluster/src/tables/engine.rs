//! The trait for the storage engine that holds a node's metadata rows: fjall on the local disk (`on_disk`), or
//! memory in simulations.

use std::sync::Arc;

use vaultaire_proto::GroupId;
use vaultaire_proto::tables::TableRow;

use super::meta::Meta;
use super::overlay::Write;
use super::view::View;
use crate::error::Error;

/// The writes of one batch in one group, including the reserved row with the applied position.
pub type Change = (GroupId, Vec<Write>);

/// Rows in ascending order. An error is the last item.
pub type NewRows<'a> = &'a mut dyn Iterator<Item = Result<TableRow, Error>>;

/// Stores the rows of all groups of a node. If it cannot read or write any more, it stops the
/// process, so most calls return no errors.
pub trait Engine: Send + Sync {
    /// Opens the rows of a group, which are empty if it is new. Called once for each group.
    fn open(&self, group: GroupId) -> Result<Arc<dyn GroupRows>, Error>;
    /// Writes to opened groups, all or nothing even after a crash. A power failure may lose the
    /// batch, but only together with all later ones.
    fn write(&self, batch: Vec<Change>);
    /// Makes everything written so far survive a power failure.
    fn persist(&self);
}

pub trait GroupRows: Send + Sync {
    /// The newest rows, as of this call.
    fn view(&self) -> View;
    /// Replaces all rows. After a crash at any point there are the old rows or the new ones; once
    /// this returns, the new ones are durable. Nothing may be written to the group meanwhile.
    fn install(&self, meta: &Meta, rows: NewRows<'_>) -> Result<(), Error>;
}
