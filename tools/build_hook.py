"""A build hook that adds the mypyc-compiled modules to the wheel, if there is a C compiler."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

from tools.build_backend import why_not_compiled


class CompiledModules(BuildHookInterface):
    """Makes the wheel specific to this Python and platform."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the modules, and add them to the wheel next to their sources."""
        if version == "editable":  # an editable install runs the sources
            return
        # Appends `former_name` to the module search path. An editable install has no such directory
        # next to this file, which Python 3.15 would warn about at every start.
        search_path = Path(self.root, "cluster", "former_name.pth")
        build_data["force_include"][str(search_path)] = "kvstore_former_name.pth"
        if reason := why_not_compiled():
            self.app.display_warning(f"{reason}: kvstore will run as pure Python")
            return
        tree = Path(self.directory, "compiled").absolute()
        command = [sys.executable, "-m", "tools.compile_modules", tree]
        environment = os.environ | {"PYTHONSAFEPATH": ""}  # `tools` is in the working directory
        done = subprocess.run(command, cwd=self.root, env=environment, check=False)
        extensions = {
            str(path): str(path.relative_to(tree)) for path in tree.glob("kvstore/**/*.so")
        }
        extensions |= {str(path): path.name for path in tree.glob("*.so")}
        if done.returncode or not extensions:
            self.app.display_warning("kvstore was not compiled: it will run as pure Python")
            return
        build_data["force_include"] |= extensions
        build_data["pure_python"] = False
        build_data["infer_tag"] = True
