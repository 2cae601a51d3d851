"""An image like the Containerfile's, made of this checkout and its Python, without a base image."""

import os
import sys
import sysconfig
import tomllib
from collections.abc import Iterable
from importlib.metadata import Distribution, distribution
from pathlib import Path

from packaging.requirements import Requirement

from kvstore_kube.kubelet.oci.sources import libraries_of
from tests.support.containers.oci_images import archive
from tests.support.readme import ROOT

_PACKAGES = "opt/kvstore"
_UNUSED = ("site-packages", "test", "config-")


def store_image(path: Path) -> Path:
    """Write the image as an OCI archive."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    python, library = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib"))
    files = {f"{_PACKAGES}/kvstore": ROOT / "kvstore"}
    for package in _installed(project["dependencies"]):
        for file in package.files or ():
            if ".." not in file.parts and (found := Path(file.locate())).exists():
                files[f"{_PACKAGES}/{file}"] = found
    metadata = "Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n".format(**project)
    made = {
        f"{_PACKAGES}/{project['name'].replace('-', '_')}.dist-info/METADATA": metadata.encode()
    }
    for name, target in project["scripts"].items():
        module, function = target.split(":")
        text = f"#!{python}\nfrom {module} import {function}\nraise SystemExit({function}())\n"
        made[f"bin/{name}"] = text.encode()
    extensions = [
        path for path in (*files.values(), *library.glob("lib-dynload/*")) if path.suffix == ".so"
    ]
    system = {python, *(path for path in library.iterdir() if not path.name.startswith(_UNUSED))}
    system |= {
        Path(needed) for program in (python, *extensions) for needed in libraries_of(program)
    }
    files |= {os.path.normpath(path)[1:]: path for path in system}
    environment = ["PATH=/bin", f"PYTHONPATH=/{_PACKAGES}"]
    return archive(path, files, made, Entrypoint=["kvstored"], Env=environment)


def _installed(requirements: Iterable[str]) -> Iterable[Distribution]:
    for requirement in map(Requirement, requirements):
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            found = distribution(requirement.name)
            yield found
            yield from _installed(found.requires or ())
