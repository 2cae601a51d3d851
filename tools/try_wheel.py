"""`make wheel`: build the package for this Python, and smoke-test it as an installed package.

The package is installed into a fresh environment, and used from a directory that has the user's own
`queue.py`, `cluster.py` and `kvstore/`. The test covers a single member, TLS, an API server, the
pytest plugin, the checker and the benchmark. Options select the installer and the Python.

The README's examples, and the installation commands of the manual, are run as well.
`KVSTORE_COMPILE=0` builds and tests the pure package. `--form all` tests the source distribution,
a git URL of the last commit, the pure wheel and the compiled wheel.

With `--installed`, it only tests the package that this Python has, as the release workflow does.
"""

import argparse
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest.mock import patch

ROOT = Path(__file__).resolve().parent.parent
DIST = ROOT / "dist"
TESTS = """
from cluster import means

def test_the_users_own_module():
    assert means([1, 3]) == 2

def test_a_member_for_a_test(cluster_client):
    cluster_client.put("k", "v")
    assert cluster_client.get("k").value == b"v"
"""
CONFTEST = """
import pytest
from kvstore.client import Client

@pytest.fixture
def cluster_client(cluster):
    with Client(cluster.endpoints) as client:
        yield client
"""
BENCH = "from kvstore_bench.workload import load_workloads; assert load_workloads()"
README_TESTS = (
    "tests/e2e/test_examples.py",
    "tests/e2e/test_readme.py::test_the_examples_of_the_readme_run[today]",
)
RECORD = """
from kvstore.base.clock import SystemClock
from kvstore.check import Recorder, write_history

recorder = Recorder(SystemClock())
recorder.invoke("alice", "write", {"key": "door", "value": "open"}).ok()
recorder.invoke("bob", "read", {"key": "door"}).ok("open")
with open("history.jsonl", "w") as lines:
    lines.writelines(write_history(recorder.history()))
"""


def run(*command: str | Path, cwd: Path = ROOT) -> str:
    """Run a command and return its output.

    Raises:
        SystemExit: the command failed.
    """
    words = [str(word) for word in command]
    print("+", shlex.join(words), flush=True)
    clean = {k: v for k, v in os.environ.items() if k not in {"PYTHONPATH", "VIRTUAL_ENV"}}
    done = subprocess.run(words, cwd=cwd, env=clean, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}{done.stderr}\nfailed: {shlex.join(words)}")
    return done.stdout


def built(form: str, python: str) -> str:
    """Return what to install: a freshly built wheel or source distribution, or a git URL."""
    if form == "git":
        return f"git+file://{ROOT}"
    uv = shutil.which("uv")
    pattern = "*.whl" if form == "wheel" else "*.tar.gz"
    for old in DIST.glob(pattern):
        old.unlink()
    if uv:
        run(uv, "build", f"--{form}", "--python", python, "--out-dir", DIST)
    elif form == "wheel":
        run(python, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", DIST, ROOT)
    else:
        with tempfile.TemporaryDirectory(prefix="kvstore-build-") as tools:
            run(python, "-m", "pip", "install", "--quiet", "--target", tools, "build")
            run(python, "-m", "build", "--sdist", "--outdir", DIST, ROOT, cwd=Path(tools))
    return str(next(DIST.glob(pattern)))


def installed(what: str, by: str, python: str, directory: Path) -> Path:
    """Install the package with its extras into a new environment; return its `bin` directory."""
    programs = directory / "environment" / "bin"
    wanted = f"kvstore-raft[kube,test] @ {what if '+' in what else Path(what).as_uri()}"
    if what.startswith("git") and by == "pip":  # pip requires a host in a requirement's URL
        wanted = f"{what}#egg=kvstore-raft[kube,test]"
    if by == "uv":
        run("uv", "venv", "--seed", "--python", python, programs.parent)
        run("uv", "pip", "install", "--python", programs / "python", wanted)
    else:
        run(python, "-m", "venv", programs.parent)
        # Its cache could hold a wheel from an earlier source distribution of the same name.
        run(programs / "pip", "install", "--quiet", "--no-cache-dir", wanted)
    return programs


def users_folder(directory: Path) -> Path:
    """Create a user's project whose module names collide with ours and the standard library's."""
    folder = directory / "project"
    (folder / "kvstore").mkdir(parents=True)
    (folder / "kvstore" / "notes.txt").write_text("nothing to do with the package\n")
    (folder / "queue.py").write_text("raise SystemExit('this is the user\\'s queue')\n")
    (folder / "cluster.py").write_text("def means(points): return sum(points) / len(points)\n")
    return folder


def free_port() -> int:
    """Return a random base port below the ephemeral ones, which any connection may take."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1]) % 10_000 + 20_000


def smoke_test(programs: Path, folder: Path, *, is_compiled: bool) -> None:
    """Exercise the installed commands and the pytest plugin."""
    version = run(programs / "kvstore", "--version", cwd=folder)
    print(version, end="")
    if ("(compiled)" in version) != is_compiled:
        sys.exit(f"the modules should be {'compiled' if is_compiled else 'pure Python'}")
    if is_compiled:
        run(programs / "python", "-c", "import kvstore.kernel._native", cwd=folder)
    run(programs / "kvstore", "bench", "run", "--help", cwd=folder)
    run(programs / "python", "-c", BENCH, cwd=folder)
    protos = Path(run(programs / "kvstore", "proto", cwd=folder).strip())
    assert protos.is_relative_to(programs.parent.resolve())
    assert (protos / "rpc.proto").read_text() == (ROOT / "kvstore/wire/proto/rpc.proto").read_text()
    for flags in ((), ("--tls",), ("--kube",)):
        up = ("local", "up", "-n", "1", "-d", "--base-port", str(free_port()), *flags)
        run(programs / "kvstore", *up, cwd=folder)
        run(programs / "kvstorectl", "put", "greeting", "hello", cwd=folder)
        assert "hello" in run(programs / "kvstorectl", "get", "greeting", cwd=folder)
        if not flags:
            run(programs / "kvstore", "verify", cwd=folder)
        if "--kube" in flags:
            run(programs / "kvstore", "kube", "history", "namespace", "default", cwd=folder)
        run(programs / "kvstore", "local", "stop", cwd=folder)
        run(programs / "kvstore", "local", "rm", "--yes", cwd=folder)
    (folder / "queue.py").unlink()  # pytest itself would import it
    (folder / "conftest.py").write_text(CONFTEST)
    (folder / "test_mine.py").write_text(TESTS)
    print(run(programs / "python", "-m", "pytest", "-q", cwd=folder))
    run(programs / "python", "-c", RECORD, cwd=folder)
    run(programs / "kvstore", "check", "history.jsonl", cwd=folder)


def run_readme_examples(programs: Path, folder: Path) -> None:
    """Run the tests of the README's examples in a copy that has none of the package's source."""
    for name in ("docs", "examples", "tests"):
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("README.md", "pyproject.toml"):
        shutil.copy(ROOT / name, folder)
    run(programs / "pip", "install", "--quiet", "pytest-asyncio", "pytest-timeout")
    print(run(programs / "python", "-m", "pytest", "-q", *README_TESTS, cwd=folder))


def shell_blocks(page: str) -> list[str]:
    """Return the shell code blocks of a manual page."""
    return re.findall(r"^```sh\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


def run_manual_commands(wheel: str, directory: Path) -> None:
    """Run the manual's commands to install, use and uninstall, without a C compiler.

    They get their own home directory, and git maps the repository's URL to this checkout. The
    container commands need a registry and are skipped; tests/unit/docs checks their flags.
    """
    first, extras, from_file, _containers, removal = shell_blocks("docs/guides/install.md")
    for_a_service, *_ = shell_blocks("docs/guides/operations.md")
    system = for_a_service.replace("/opt/", "~/opt/").replace("/usr/local/bin/", "~/bin/")
    system = re.sub(r"^useradd .*\n", "", system, flags=re.MULTILINE)  # do not create a user
    shutil.copy(wheel, directory)
    address = "https://kvstore.invalid/kvstore"
    names = {
        "HOME": str(directory),
        "PATH": f"{directory}/kvstore/bin:{os.environ['PATH']}",
        "REPOSITORY": address,
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.file://{ROOT}.insteadOf",
        "GIT_CONFIG_VALUE_0": address,
        "CC": "none",
    }
    up = f"kvstore local up -n 1 --kube -d --base-port {free_port()}\n"
    up += "kvstore kube kubeconfig --merge\n"
    script = [first, extras, from_file, up, removal, "mkdir ~/opt ~/bin\n", system]
    given = [f"{name}={value}" for name, value in names.items()]
    run(
        "env",
        *given,
        "bash",
        "-euxc",
        "".join([*script, "~/bin/kvstored --version"]),
        cwd=directory,
    )


def try_form(form: str, by: str, python: str, *, is_compiled: bool) -> str:
    """Build, install and test one form of the package, and return what was installed."""
    with patch.dict(os.environ, {} if is_compiled else {"KVSTORE_COMPILE": "0"}):
        what = built(form, python)
        with tempfile.TemporaryDirectory(prefix="kvstore-installed-") as scratch:
            programs = installed(what, by, python, Path(scratch))
            smoke_test(programs, users_folder(Path(scratch)), is_compiled=is_compiled)
            run_readme_examples(programs, Path(scratch, "examples"))
    print(f"works, {'compiled' if is_compiled else 'pure'}: {what}")
    return what


def main() -> None:
    """Build, install and test."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--form", choices=("wheel", "sdist", "git", "all"), default="wheel")
    parser.add_argument("--by", choices=("pip", "uv"), default="pip")
    parser.add_argument("--python", default=sys.executable)
    parser.add_argument("--installed", choices=("compiled", "pure"))
    given = parser.parse_args()
    if given.installed:
        with tempfile.TemporaryDirectory(prefix="kvstore-installed-") as scratch:
            folder = users_folder(Path(scratch))
            smoke_test(
                Path(sys.executable).parent, folder, is_compiled=given.installed == "compiled"
            )
        return
    compiles = bool(shutil.which("cc")) and os.environ.get("KVSTORE_COMPILE") != "0"
    forms = [(given.form, compiles)]
    if given.form == "all":
        forms = [("sdist", compiles), ("git", compiles), ("wheel", False), ("wheel", compiles)]
    for form, is_compiled in dict.fromkeys(forms):
        what = try_form(form, given.by, given.python, is_compiled=is_compiled)
    if what.endswith(".whl"):
        with tempfile.TemporaryDirectory(prefix="kvstore-pages-") as home:
            run_manual_commands(what, Path(home))
        print("works: the manual's installation commands")


if __name__ == "__main__":
    main()
