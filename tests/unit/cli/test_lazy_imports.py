import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

from kvstore.cli.lazy_imports import defer

NAME = "deferred_example"
Imported = Callable[..., ModuleType]


@pytest.fixture
def imported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Imported]:
    def module_of(source: str, file: str = f"{NAME}.py") -> ModuleType:
        (tmp_path / file).parent.mkdir(exist_ok=True)
        (tmp_path / file).write_text(source)
        monkeypatch.syspath_prepend(tmp_path)
        return import_module(NAME)

    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path])
    defer({NAME})
    yield module_of
    sys.modules.pop(NAME, None)


def test_a_module_runs_once_on_its_first_use(
    imported: Imported, capsys: pytest.CaptureFixture[str]
) -> None:
    module = imported("print('ran'); answer = 42")
    assert __import__(NAME) is module
    assert capsys.readouterr().out == ""
    assert (module.answer, module.answer, type(module)) == (42, 42, ModuleType)
    assert capsys.readouterr().out == "ran\n"


def test_no_thread_sees_a_module_that_is_still_running(imported: Imported) -> None:
    module = imported("import time; answer = 0; time.sleep(0.05); answer = 42")
    with ThreadPoolExecutor(4) as threads:
        assert list(threads.map(lambda _: module.answer, range(4))) == [42] * 4


def test_a_module_that_fails_raises_on_every_use(imported: Imported) -> None:
    module = imported("answer = 42; 1 / 0")
    for _ in range(2):
        with pytest.raises(ZeroDivisionError):
            _ = module.answer


def test_a_package_runs_at_once(imported: Imported, capsys: pytest.CaptureFixture[str]) -> None:
    imported("print('ran')", f"{NAME}/__init__.py")
    assert capsys.readouterr().out == "ran\n"


@pytest.mark.usefixtures("imported")
def test_a_missing_module_fails_at_its_import() -> None:
    with pytest.raises(ModuleNotFoundError):
        import_module(NAME)
