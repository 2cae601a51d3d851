"""The user that a client certificate identifies."""

from types import SimpleNamespace

from kvstore_kube.apiserver.authentication.authenticator import certificate_user


def test_the_last_common_name_is_the_user() -> None:
    """The signer of kubelet certificates also checks the last one."""
    subject = ((("commonName", "admin"),), (("commonName", "system:node:a"),))
    transport = SimpleNamespace(get_extra_info={"peercert": {"subject": subject}}.get)

    user = certificate_user(SimpleNamespace(transport=transport))

    assert user is not None
    assert user.name == "system:node:a"
