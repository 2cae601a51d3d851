"""Which TLS settings a new connection gets while their files change."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore.client import Tls
from kvstore.client.tls_context import CurrentTls
from tests.support.tls.files import TlsFiles


@pytest.fixture
def files(tmp_path):
    return TlsFiles(tmp_path)


def load(files, name="client"):
    certificate, key = files.pair(name)
    return Tls.from_files(ca=files.path("ca"), certificate=certificate, key=key)


def test_a_renewal_takes_effect_once_certificate_and_key_match(files, caplog):
    old = load(files)
    current = CurrentTls(old)
    context = current.context()
    shutil.copy(files.path("member"), files.path("client"))
    assert current.settings() == old
    assert current.context() is context
    assert caplog.text.count("keeping the previous ones") == 1
    shutil.copy(files.path("member-key"), files.path("client-key"))
    assert current.settings() == load(files, "member")
    assert current.context() is not context


def test_deleted_and_emptied_files_change_nothing(files, caplog):
    tls = load(files)
    Path(files.path("ca")).unlink()
    Path(files.path("client")).write_bytes(b"")
    assert CurrentTls(tls).settings() == tls
    assert not caplog.text


def test_a_relative_path_survives_a_change_of_directory(files, monkeypatch):
    monkeypatch.chdir(files.directory)
    tls = Tls.from_files(ca="ca.pem")
    monkeypatch.chdir("/")
    shutil.copy(files.path("foreign-ca"), files.path("ca"))
    assert tls.reread().ca == Path(files.path("foreign-ca")).read_bytes()


def test_a_pipe_is_read_once():
    reader, writer = os.pipe()
    os.write(writer, b"first")
    os.close(writer)
    tls = Tls.from_files(ca=f"/dev/fd/{reader}")
    assert tls.reread().ca == b"first"
    os.close(reader)


def test_an_overridden_attribute_is_not_reloaded(files):
    tls = replace(load(files), ca=b"another", server_name="db")
    files.make("client", "renewed", [])
    renewed = tls.reread()
    assert (renewed.ca, renewed.server_name) == (b"another", "db")
    assert renewed.certificate != tls.certificate
