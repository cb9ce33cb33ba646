//! Remembers the sessions of the dashboard whose users have logged out, until they would have ended.

use ferry_types::Timestamp;
use ferry_types::limits::LOGOUTS_MAX;

use crate::RestoreBuilder;
use crate::command::LogOut;
use crate::machine::Machine;
use crate::machine::apply::ApplyContext;
use crate::reply::ChangeRecorded;
use crate::row::LogoutsRow;

impl ApplyContext<'_> {
    pub(super) fn log_out(&mut self, LogOut { end_ms }: LogOut) -> ChangeRecorded {
        if self.machine.has_session(Timestamp::from_millis(end_ms)) {
            let (now_ms, row) = (self.machine.now().as_millis(), &mut self.machine.logouts);
            row.ends_ms.retain(|end| *end > now_ms);
            row.ends_ms.insert(row.ends_ms.partition_point(|end| *end < end_ms), end_ms);
            if row.ends_ms.len() > LOGOUTS_MAX {
                row.all_until_ms = row.ends_ms.remove(0);
            }
            self.work.add_bytes(size_of_val(&row.ends_ms[..]) as u64);
            self.changes.has_logouts = true;
        }
        ChangeRecorded {}
    }
}

impl Machine {
    /// Returns false once the session with this regular end has ended.
    pub fn has_session(&self, end: Timestamp) -> bool {
        let LogoutsRow { ends_ms, all_until_ms } = &self.logouts;
        end.as_millis() > self.now().as_millis().max(*all_until_ms)
            && ends_ms.binary_search(&end.as_millis()).is_err()
    }
}

impl RestoreBuilder {
    pub fn logouts(&mut self, row: LogoutsRow) {
        self.logouts = row;
    }
}
