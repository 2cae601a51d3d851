"""Logs alarms, and changes of users, roles and authentication, as this member applies them."""

import logging
from typing import Final

from kvstore.apply.notices import Notice, alarm_fields
from kvstore.base.limited_log import LimitedLog, log_text
from kvstore.member import Member
from kvstore.rpc.readiness import Readiness

logger = logging.getLogger(__name__)

_BURST: Final = 1000
"""Enough for a script that sets up all users. Only root can cause these lines."""
_LINES_PER_S: Final = 10.0


class ChangeLog:
    """Tells new changes from those that a restart replays, or that the member had missed."""

    def __init__(self, member: Member, logged_index: int, readiness: Readiness) -> None:
        """An earlier run applied up to `logged_index`."""
        self._member = member
        self._logged_index = logged_index
        self._readiness = readiness
        self._has_listed_alarms = False
        self.limit = LimitedLog(member.clock.monotonic, burst=_BURST, lines_per_s=_LINES_PER_S)
        member.on_notice = self._log

    def tick(self) -> None:
        """Report suppressed lines and, once, the alarms that the member has started with."""
        self.limit.tick()
        if not self._has_listed_alarms and self._readiness.is_ready:
            self._has_listed_alarms = True
            for member, alarm in self._member.keyspace.tables.alarms.raised():
                if self.limit.admits("an alarm is active"):
                    logger.warning("an alarm is active", extra=alarm_fields(member, alarm))

    def _log(self, notice: Notice) -> None:
        if notice.log_index <= self._logged_index or not self.limit.admits(notice.message):
            return
        fields = {**notice.fields, "index": notice.log_index}
        if notice.author:
            fields["by"] = log_text(notice.author)
        message = notice.message if self._readiness.is_ready else f"catching up: {notice.message}"
        logger.log(logging.WARNING if notice.is_warning else logging.INFO, message, extra=fields)
