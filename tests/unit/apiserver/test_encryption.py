"""Encryption at rest: the stored format, which key is used for what, and bad files."""

import base64
import json

import pytest

from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.apiserver.storage.encryption import Encryption, Undecryptable
from kvstore_kube.kube_api.catalogue import BUILT_IN
from tests.support.kube.encryption import PROVIDERS, RECORDED, secret_of, write_config

SECRET = "/registry/secrets/default/s"
VALUE = b'{"apiVersion":"v1","kind":"Secret","metadata":{}}'


@pytest.fixture
def configured(tmp_path):
    return lambda *rules: Encryption(write_config(tmp_path / "keys.json", *rules))


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("secret", "secrets"),
        ("secrets.v1", "secrets"),
        ("secrets.core", "secrets"),
        ("deployments", "deployments.apps"),
        ("*.app", "*.apps"),
        ("widget.example.com", "widgets.example.com"),
    ],
)
def test_a_misspelled_resource_gives_a_warning(configured, name, meant):
    custom = [("example.com", "widgets")]
    (warning,) = configured(f"{name} aesgcm:one").unknown_resources(custom)
    assert warning.startswith(f'"{name}" is no known resource')
    assert warning.endswith(f'did you mean "{meant}"?')
    right = configured(f"{meant} aesgcm:one", "*. aesgcm:one", "*.* aesgcm:one")
    assert right.unknown_resources(custom) == []


@pytest.mark.parametrize("provider", PROVIDERS)
def test_what_kube_apiserver_has_encrypted_is_read_and_written_alike(
    configured, monkeypatch, provider
):
    encryption = configured(f"secrets {provider}:one", f"*.* {provider}:two")
    recorded = json.loads(RECORDED.read_text())
    for resource in ("secrets/default", "example.com/widgets"):
        key = f"/registry/{resource}/{provider}"
        stored = base64.b64decode(recorded[key])
        clear, is_stale = encryption.decrypt(key, stored)
        assert (json.loads(clear)["metadata"]["name"], is_stale) == (provider, False)
        assert encryption.encrypt(key, clear) != encryption.encrypt(key, clear)
        with monkeypatch.context() as patch:
            rest = stored.split(b":", 5)[5]
            patch.setattr("os.urandom", lambda size, rest=rest: rest[:size])
            assert encryption.encrypt(key, clear) == stored


@pytest.mark.parametrize(
    ("path", "name"),
    [
        ("secrets/default/s", "exact"),
        ("minions/n1", "exact"),
        ("services/endpoints/default/e", "exact"),
        ("example.com/widgets/w", "exact"),
        ("services/specs/default/s", "core"),
        ("events/default/e", "core"),
        ("ranges/servicenodeports", None),
        ("deployments/default/d", "group"),
        ("example.com/gadgets/default/g", "group"),
        ("ingress/default/i", "all"),
        ("example.org/secrets/s", "all"),
        ("configmaps/default/c", None),
        ("kvstore.release", None),
    ],
)
def test_the_most_specific_rule_applies(configured, path, name):
    encryption = configured(
        "configmaps identity",
        "secrets,nodes,endpoints,widgets.example.com aesgcm:exact",
        "*. aesgcm:core",
        "*.apps,*.example.com aesgcm:group",
        "*.* aesgcm:all",
    )
    stored = encryption.encrypt(f"/registry/{path}", VALUE)
    assert stored.startswith(f"k8s:enc:aesgcm:v1:{name}:".encode() if name else VALUE)


def test_every_stored_resource_can_be_named(configured):
    stored = [r for r in BUILT_IN if "watch" in r.verbs and r.group != "events.k8s.io"]
    names = {f"{r.plural}.{r.group}".rstrip("."): r.key_prefix for r in stored}
    encryption = configured(*(f"{name} aesgcm:{name}" for name in names))
    for name, prefix in names.items():
        assert f":{name}:".encode() in encryption.encrypt(f"/registry/{prefix}/x", VALUE)


@pytest.mark.parametrize(
    ("before", "after", "is_stale"),
    [
        ("aescbc:old", "aescbc:old,new", False),
        ("aescbc:old", "aescbc:new,old", True),
        ("aesgcm:old", "secretbox:old aesgcm:old", True),
        ("secretbox:old", "identity secretbox:old", True),
        ("identity", "identity aescbc:new", False),
        ("identity", "aescbc:new identity", True),
        ("identity", "aescbc:new", True),
    ],
)
def test_all_keys_read_and_only_the_first_is_current(configured, before, after, is_stale):
    stored = configured(f"secrets {before}").encrypt(SECRET, VALUE)
    assert configured(f"secrets {after}").decrypt(SECRET, stored) == (VALUE, is_stale)


@pytest.mark.parametrize("provider", PROVIDERS)
def test_a_missing_or_wrong_key_is_named(configured, tmp_path, provider):
    stored = configured(f"secrets {provider}:old").encrypt(SECRET, VALUE)
    named = f'{SECRET} is encrypted with the {provider} key "old"'
    for encryption in (Encryption(), configured(f"secrets {provider}:new identity")):
        with pytest.raises(Undecryptable, match=named):
            encryption.decrypt(SECRET, stored)
    encryption = configured(f"secrets {provider}:old")
    for size in range(len("k8s:enc:"), len(stored)):
        with pytest.raises(Undecryptable):
            encryption.decrypt(SECRET, stored[:size])
    file = tmp_path / "keys.json"
    file.write_text(file.read_text().replace(secret_of("old"), secret_of("another")))
    encryption = Encryption(file)
    for _ in range(1000 if provider == "aescbc" else 1):  # some have a valid padding
        with pytest.raises(Undecryptable, match=f"{named}, but its secret"):
            encryption.decrypt(SECRET, stored)
        stored = stored[:-32] + base64.b64decode(secret_of(stored.hex()))


@pytest.mark.parametrize(
    ("providers", "ending"),
    [("kms", "stored UNENCRYPTED"), ("kms aescbc:local", 'stored with the key "local"')],
)
def test_kms_is_skipped_with_a_warning(configured, providers, ending):
    (warning,) = configured(f"secrets {providers}").warnings
    assert warning.endswith(f"NO PROTECTION: secrets are {ending}")


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"secrets"', '"Secrets"', "not a resource"),
        ('"secrets"', '"*"', "not a resource"),
        ('"secrets"', '"secrets.*"', "not a resource"),
        ('"secrets"', '"*.events.k8s.io"', "nothing is stored"),
        ('"secrets"', '"secrets", "*."', "overlaps"),
        ('"secrets"', '"secrets", "secrets"', "overlaps"),
        ('"secrets"', '"*.*"', '"pods" is masked'),
        ('["secrets"]', "[]", "length >= 1"),
        ('"aescbc"', '"aescfb"', "unknown field `aescfb`"),
        ('"aescbc"', '"identity": {}, "aescbc"', "exactly one"),
        ('"identity": {}', '"identity": null', "exactly one"),
        ('"secret": "', '"secret": "!', 'the key "k" is not base64'),
        ('"secret": "', '"secret": "AAAA', "35 bytes, but needs 16 or 24 or 32"),
        ('"secret": ', "", "missing required field `secret`"),
        (f'"secret": "{secret_of("k")}"', f'"{secret_of("k")}": 1', "unknown field"),
        (f'"{secret_of("k")}"', f"!{secret_of('k')} x", "line 1"),
        ("EncryptionConfiguration", "Policy", r"\$.kind"),
    ],
)
def test_a_malformed_file_is_named_without_its_secrets(tmp_path, old, new, message):
    file = write_config(tmp_path / "keys.json", "secrets aescbc:k", "pods identity")
    encryption = Encryption(file)
    file.write_text(file.read_text().replace(old, new))
    with pytest.raises(InvalidFile, match=f"(?s)keys.json: .*{message}") as raised:
        encryption.reload()
    assert secret_of("k")[8:20] not in str(raised.value)
    assert encryption.encrypt(SECRET, VALUE).startswith(b"k8s:enc:aescbc:v1:k:")
