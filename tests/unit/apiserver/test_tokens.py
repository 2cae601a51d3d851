"""Service account tokens: issuers, signing keys and verification keys."""

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

from kvstore.base.clock import SystemClock
from kvstore_kube.apiserver.serviceaccount.keys import private_key, verification_keys
from kvstore_kube.apiserver.serviceaccount.tokens import Account, BadToken, TokenSigner
from kvstore_kube.launcher.pki import Authority, signing_key

OLD, NEW = "https://old.example.com", "https://new.example.com"
ACCOUNT = Account("default", "robot", "u-1", "t-1", {})


def test_tokens_of_a_former_issuer_are_accepted_while_it_is_listed() -> None:
    key, clock = signing_key(), SystemClock()
    former = TokenSigner(key, issuers=[OLD], clock=clock)
    token, _ = former.sign(ACCOUNT, audiences=[NEW], lifetime_s=600)
    moving = TokenSigner(key, issuers=[NEW, OLD], clock=clock, key_set_uri=f"{OLD}/keys")
    assert moving.verify(token) == (ACCOUNT, [NEW])
    assert moving.configuration()["issuer"] == NEW
    assert moving.configuration()["jwks_uri"] == f"{OLD}/keys"
    with pytest.raises(BadToken, match="unknown issuer"):
        TokenSigner(key, issuers=[NEW], clock=clock).verify(token)


def pem(key: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


@pytest.mark.parametrize(
    ("key", "algorithm"),
    [
        (signing_key(), "RS256"),
        (pem(ec.generate_private_key(ec.SECP256R1())), "ES256"),
        (pem(ec.generate_private_key(ec.SECP384R1())), "ES384"),
        (pem(ec.generate_private_key(ec.SECP521R1())), "ES512"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_third_parties_can_verify_tokens_with_the_jwks(key: bytes, algorithm: str) -> None:
    signer = TokenSigner(key, issuers=[NEW], clock=SystemClock())
    token, _ = signer.sign(ACCOUNT, audiences=[], lifetime_s=600)
    assert signer.verify(token) == (ACCOUNT, [NEW])
    (published,) = jwt.PyJWKSet.from_dict(signer.key_set()).keys
    assert jwt.decode(token, published, [algorithm], audience=NEW)["iss"] == NEW
    assert jwt.get_unverified_header(token)["kid"] == published.key_id
    assert signer.configuration()["id_token_signing_alg_values_supported"] == [algorithm]


def test_certificates_can_serve_as_additional_verification_keys() -> None:
    clock, former, stranger = SystemClock(), Authority.make(), Authority.make()
    signer = TokenSigner(
        signing_key(),
        issuers=[NEW],
        clock=clock,
        trusted=verification_keys(former.pair.certificate),
    )
    assert len(signer.key_set()["keys"]) == 2
    token, _ = TokenSigner(former.pair.key, issuers=[NEW], clock=clock).sign(
        ACCOUNT, audiences=[], lifetime_s=600
    )
    assert signer.verify(token) == (ACCOUNT, [NEW])
    foreign, _ = TokenSigner(stranger.pair.key, issuers=[NEW], clock=clock).sign(
        ACCOUNT, audiences=[], lifetime_s=600
    )
    with pytest.raises(BadToken, match="unknown key"):
        signer.verify(foreign)


def test_unsupported_keys_are_rejected() -> None:
    with pytest.raises(ValueError, match="RSA or ECDSA"):
        private_key(pem(ed25519.Ed25519PrivateKey.generate()))
    with pytest.raises(ValueError, match="P-256"):
        verification_keys(pem(ec.generate_private_key(ec.SECP256K1())))
    with pytest.raises(ValueError, match="no PEM key or certificate"):
        verification_keys(b"nothing")
