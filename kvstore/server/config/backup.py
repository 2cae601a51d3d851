"""The settings of continuous backup."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from kvstore.backup.policy import Policy
from kvstore.server.config.parser import FlagValues


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSettings:
    """Where and how the member backs up while it leads."""

    target: str = ""
    """Empty disables the backup."""
    key_file: str = ""
    policy: Policy = field(default_factory=Policy)

    @classmethod
    def of(cls, values: FlagValues) -> Self:
        """Read the `--backup-*` flags."""
        return cls(
            **values.fields_of("backup"),
            policy=Policy(**values.fields_of("backup_policy")),
        )

    def problems(self, data_dir: Path) -> list[str]:
        """Return all problems. A target that is down is none: the member must start anyway."""
        if not self.target:
            return ["--backup-key-file needs --backup-target"] if self.key_file else []
        from kvstore.backup.location import parse_location, read_key  # noqa: PLC0415 - rarely used

        problems = [
            f"--backup-{name} must be above 0"
            for name, value in (
                ("interval", self.policy.interval_s),
                ("full-interval", self.policy.full_interval_s),
            )
            if value <= 0
        ]
        if self.policy.retention_s < 0:
            problems.append("--backup-retention must not be negative")
        try:
            location = parse_location(self.target)
        except ValueError as problem:
            problems.append(f"--backup-target: {problem}")
        else:
            if isinstance(location, Path) and location.is_relative_to(data_dir.absolute()):
                problems.append("--backup-target must be outside the data directory")
        try:
            read_key(self.key_file)
        except ValueError as problem:
            problems.append(f"--backup-key-file {problem}")
        return problems
