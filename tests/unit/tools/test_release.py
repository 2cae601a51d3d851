"""The release workflow builds what the package declares."""

import re
import tomllib

from tools.requirements import PYPROJECT


def test_each_declared_python_gets_a_compiled_wheel():
    settings = tomllib.loads(PYPROJECT.read_text())
    minors = re.findall(r"Python :: 3\.(\d+)", "\n".join(settings["project"]["classifiers"]))

    assert settings["tool"]["cibuildwheel"]["build"] == [
        f"cp3{minor}-manylinux_*" for minor in minors
    ]
