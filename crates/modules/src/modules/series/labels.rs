//! Finds the series that a query by label matches.

use coterie_series::query::Kind;

use crate::executor::{CommandError, Control, Deferred};

pub(super) fn query(_: &mut Control<'_, '_>, _: Kind) -> Result<Deferred, CommandError> {
    Err(CommandError::Line(
        "ERR TSDB: this server has no index of labels".into(),
    ))
}
