from pathlib import Path

import pytest

from kvstore_kube.launcher.pki import Authority, kept_rsa_key, signing_key


@pytest.mark.slow
def test_keys_use_traditional_pem_labels_and_user_keys_are_rsa(
    tmp_path: Path,
) -> None:
    """As in kubeadm: Java clients rely on the PEM label, and fabric8 reads only RSA natively."""
    authority, of_rsa = Authority.make(), b"-----BEGIN RSA PRIVATE KEY-----\n"
    key = kept_rsa_key(tmp_path / "keys" / "users.key")
    assert authority.user("a", key=key).key.startswith(of_rsa)
    assert authority.user("a", key=kept_rsa_key(tmp_path / "keys" / "users.key")).key == (
        (tmp_path / "keys" / "users.key").read_bytes()
    )
    assert signing_key().startswith(of_rsa)
    assert authority.server(["localhost"]).key.startswith(b"-----BEGIN EC PRIVATE KEY-----\n")
