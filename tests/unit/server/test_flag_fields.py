"""Each flag that names a field reaches it, with a value of its type."""

from operator import attrgetter
from typing import get_origin, get_type_hints

from kvstore.base.ids import ClusterId, MemberId
from kvstore.member.config import MemberConfig
from kvstore.server.config.flags import FLAGS
from kvstore.server.config.parser import FlagValues
from kvstore.server.config.settings import load

NESTED = {
    "backup_policy": "backup.policy",
    **{part: f"cluster.{part}" for part in ("discovery", "peers")},
    **{part: f"listen.{part}" for part in ("client_tls", "peer_tls", "tls_rules")},
}


def test_each_flag_sets_a_field_of_its_type(monkeypatch):
    read, fields_of = set(), FlagValues.fields_of
    monkeypatch.setattr(
        FlagValues, "fields_of", lambda self, part: read.add(part) or fields_of(self, part)
    )
    monkeypatch.setattr("kvstore.server.config.tracing._is_installed", lambda: True)
    config = load(["--peers=http://localhost:2380", "--enable-distributed-tracing"], {})
    member = MemberConfig(
        cluster_id=ClusterId(1), member_id=MemberId(1), name="", client_urls=(), **config.member
    )

    for flag in filter(attrgetter("sets"), FLAGS.values()):
        part, field = flag.sets.split(".")
        owner = {"server": config, "member": member}.get(part) or attrgetter(
            NESTED.get(part, part)
        )(config)
        declared = get_type_hints(type(owner))[field]
        assert part in read, flag.name
        assert type(getattr(owner, field)) is (get_origin(declared) or declared), flag.name
