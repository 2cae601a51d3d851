"""A target that `make help` omits can still be found."""

import re

from tests.support.readme import ROOT


def test_each_make_target_is_in_the_help_or_in_a_document_that_it_names():
    makefile = (ROOT / "Makefile").read_text()
    unlisted = set(re.findall(r"^([a-z-]+):[^#\n]*$", makefile, re.MULTILINE))
    text = makefile + "".join((ROOT / top / "README.md").read_text() for top in ("tests", "bench"))

    assert unlisted - set(re.findall(r"`make ([a-z-]+)", text)) <= {"help", "bench-needs-go"}
