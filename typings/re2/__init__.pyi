from collections.abc import Iterator

class error(Exception):
    args: tuple[bytes]

class Options:
    log_errors: bool
    never_capture: bool
    max_mem: int

class Match:
    def span(self) -> tuple[int, int]: ...

class Pattern:
    def search(self, text: str) -> Match | None: ...
    def finditer(self, text: str) -> Iterator[Match]: ...

def purge() -> None: ...
def compile(pattern: str, options: Options | None = None) -> Pattern: ...
