//! The first start of a directory for which `--rejoin` has found a seat.

use storage::Position;

use super::Bootstrap;
use super::fetch::FETCH_PATIENCE;
use crate::members::start_error::StartError;

impl Bootstrap<'_> {
    pub(super) fn take_seat(&mut self) -> Result<(), StartError> {
        let seat = self.settings.seat.clone().expect("an earlier step has found it");
        self.records.own.cluster = seat.cluster;
        self.records.own.from = seat.id;
        self.progress.set_has_colleagues(seat.table.members.len() > 1);
        // A table that has never changed is that of the founders, whose log begins empty.
        if seat.table.edition == 0 {
            return Ok(self.records.store.found(Position(0), seat.table)?);
        }
        self.fetch(seat.table, &[], FETCH_PATIENCE)
    }
}
