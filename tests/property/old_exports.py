"""What `kvstorectl export` wrote before it marked binary data. This must never change."""

import base64
import json
import re
import shlex

import yaml

_CONTROL = re.compile(rb"[\x00-\x08\x0b-\x1f\x7f]|\xc2[\x80-\x9f]")
_ESCAPED = re.compile("[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]")


class _Dumper(yaml.SafeDumper):
    def represent_text(self, text: str) -> yaml.Node:
        style = '"' if _ESCAPED.search(text) else "|" if "\n" in text else None
        return self.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _Dumper.represent_text)


def old_export(pairs: dict[bytes, bytes], format_: str) -> tuple[str, dict[bytes, bytes]]:
    """Return the file, and the pairs in it: .env could not hold control characters."""
    if format_ == "env":
        pairs = {key: value for key, value in pairs.items() if not _CONTROL.search(value)}
    content = {_text(key): _text(value) for key, value in sorted(pairs.items())}
    if format_ == "env":
        text = "".join(f"{name}={shlex.quote(value)}\n" for name, value in content.items())
    else:
        text = (
            json.dumps(content, indent=2, ensure_ascii=False)
            if format_ == "json"
            else yaml.dump(content, Dumper=_Dumper, allow_unicode=True, sort_keys=False)
        )
        text = _ESCAPED.sub(lambda found: f"\\u{ord(found[0]):04x}", text)
    return text.rstrip("\n") + "\n", pairs


def _text(data: bytes) -> str:
    try:
        if not data.startswith(b"base64:"):
            return data.decode()
    except UnicodeDecodeError:
        pass  # encoded below
    return "base64:" + base64.b64encode(data).decode()
