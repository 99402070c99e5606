"""Removes deleted secrets from disk soon: a snapshot replaces the log files that contain them.

Entries stay in memory for slow followers, which do not need the files. The same steps store the
data again if another program has deleted a file.
"""

from collections.abc import Callable

from controlplane.raft.commit_mark import CommitMark
from controlplane.raft.install import Install


class Purge(Install):
    """The part of a server that drops old log files before they are full."""

    def __init__(self) -> None:
        super().__init__()
        self._purged_to = 0
        """No log file holds an entry up to this index."""
        self._closed_at: int | None = None
        """The last entry of the log files to delete; None if there are none."""
        self._closed_after_loss = False
        """Whether a log file was already lost when they were closed."""
        self._purging = False
        self._purge_after: float | None = None
        """When the next purge may start; None if there is nothing to purge."""

    def compact(self, now: float) -> None:
        """Make snapshots, and purge the log some time after a secret was forgotten."""
        super().compact(now)
        is_due = max(self.machine.forgotten_at, self.file_lost_at) > self._purged_to
        if self._purging or not (is_due or self._is_wanted()):
            return
        if self._purge_after is None:
            self._purge_after = now + self.settings.purge_after_s
        if now >= self._purge_after:
            self._purge(now)

    def _is_wanted(self) -> bool:
        """Whether a follower waits for the lost snapshot; no change may commit without it."""
        return self.snapshot is not None and self.wanted_snapshot is self.snapshot

    def _purge(self, now: float) -> None:
        """Do the next step: start a new log file, create a snapshot, or delete the old files."""
        saved = self.snapshot.index if self.snapshot else 0
        if self._closed_at is None or (self._is_wanted() and not self._closed_after_loss):
            self._ask(self._close_files, self._closed)
            return
        # A new leader may have shortened the log.
        end = self._closed_at = min(self._closed_at, self.journal.last_index)
        if saved >= end and saved > self.lost_snapshot:
            self._ask(lambda: self.storage.drop_to(end), self._dropped_to)
        elif self._is_wanted():
            self._purge_after = now + self.settings.disk_retry_s
            self._write_up_to_applied(end)
        elif self.last_applied >= end:
            self._purge_after = now + self.settings.disk_retry_s
            self.make_snapshot()

    def _write_up_to_applied(self, end: int) -> None:
        """Write a snapshot that may lack some of the lost entries, which go up to *end*. The
        mark comes first, so that a start after a crash does not take it for all the data."""

        def require() -> None:
            self.storage.require(self.identity, CommitMark(end))
            self.storage.keep_identity(self.identity)

        def done(error: Exception | None) -> None:
            if error is None and self._is_wanted():
                self.make_snapshot(again=True)

        self.around.bulk.submit(require, done)

    def _ask[T](self, work: Callable[[], T], use: Callable[[T], None]) -> None:
        """Run *work* in the thread of the log; after an error it is repeated later."""
        self._purging = True

        def done(result: T | Exception) -> None:
            self._purging = False
            if isinstance(result, Exception):
                self._purge_after = self.around.clock() + self.settings.disk_retry_s
            else:
                use(result)
            self.around.wake()

        self.around.disk.submit(work, done)

    def _close_files(self) -> tuple[int, bool]:
        is_lost = self.storage.has_lost_log_file()
        self.storage.spare_copy()
        return self.storage.begin_file(), is_lost

    def _closed(self, result: tuple[int, bool]) -> None:
        """Files without entries do not tell where the log ends; the snapshot does."""
        end, self._closed_after_loss = result
        self._closed_at = max(end, self.snapshot.index if self.snapshot else 0)

    def _dropped_to(self, end: int) -> None:
        self._purged_to, self._closed_at = end, None
        self._purge_after = self.around.clock() + self.settings.purge_every_s
