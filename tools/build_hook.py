"""Put the compiled modules into a wheel, wherever there is a C compiler."""

import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class CompiledModules(BuildHookInterface):
    """A wheel for this Python and processor, made of what `make cluster` runs."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile, and say what has to be in the wheel beside the sources."""
        if version == "editable":  # its modules are the sources, which change
            return
        # Makes `former_name` the last place where Python looks for modules. An editable install has
        # no such folder beside this file, and Python 3.15 would warn of that at every start.
        search_path = Path(self.root, "cluster", "former_name.pth")
        build_data["force_include"][str(search_path)] = "kvstore_former_name.pth"
        tree = Path(self.directory, "compiled")
        tool = Path(self.root, "tools", "compile_modules.py")
        done = subprocess.run([sys.executable, tool, tree], check=False)
        made = {str(path): str(path.relative_to(tree)) for path in tree.glob("kvstore/**/*.so")}
        made |= {str(path): path.name for path in tree.glob("*.so")}
        if done.returncode or not made:
            self.app.display_warning("kvstore was not compiled: it will run as plain Python")
            return
        build_data["force_include"] |= made
        build_data["pure_python"] = False
        build_data["infer_tag"] = True
