"""The image of Containerfile starts a member, and its health check finds it."""

import json
import re

from kvstore.server.config.settings import load
from tests.support.readme import ROOT

TEXT = (ROOT / "Containerfile").read_text().replace("\\\n", "")


def test_the_images_variables_configure_a_member_whose_health_check_finds_it() -> None:
    (environment,) = re.findall(r"^ENV (.*)$", TEXT, re.MULTILINE)
    config = load([], dict(word.split("=", 1) for word in environment.split()))
    assert config.notes == ()
    (home,) = re.findall(r"^VOLUME (.*)$", TEXT, re.MULTILINE)
    assert str(config.data_dir).startswith(f"{home}/")
    (probed,) = config.listen.metrics_urls
    (check,) = re.findall(r"^HEALTHCHECK .* CMD (\[.*\])$", TEXT, re.MULTILINE)
    program = json.loads(check)[-1]
    compile(program, "health check", "exec")
    assert f"HTTPConnection('{probed.host}', {probed.port}," in program
    assert "'/readyz'" in program
