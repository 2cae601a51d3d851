"""Who the owner of a client certificate is."""

from types import SimpleNamespace

from kvstore_kube.apiserver.authentication.authenticator import certificate_user


def test_of_several_common_names_the_last_is_the_user() -> None:
    """The signer of kubelet certificates checks that one, too."""
    subject = ((("commonName", "admin"),), (("commonName", "system:node:a"),))
    transport = SimpleNamespace(get_extra_info={"peercert": {"subject": subject}}.get)

    user = certificate_user(SimpleNamespace(transport=transport))

    assert user is not None
    assert user.name == "system:node:a"
