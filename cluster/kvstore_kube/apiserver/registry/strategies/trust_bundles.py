"""The strategy for ClusterTrustBundles."""

from typing import TYPE_CHECKING

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.go_syntax import go_printed
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.pem import PemBlock, pem_blocks
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.signers import signer_name_errors

if TYPE_CHECKING:
    from cryptography import x509
else:
    x509 = LazyModule("cryptography.x509")

_BUNDLE_BYTES_MAX = 1 << 20
_OMITTED = "<value omitted>"


class TrustBundleStrategy(Strategy):
    """A bundle has distinct CA certificates, and its name begins with that of its signer."""

    async def create_errors(self, call: RegistryCall, obj: JsonObject) -> list[FieldError]:
        """Validate the name, the signer and the certificates."""
        return _bundle_errors(obj, None)

    async def update_errors(
        self, call: RegistryCall, new: JsonObject, old: JsonObject
    ) -> list[FieldError]:
        """Validate the certificates if they change, and that the signer does not."""
        return _bundle_errors(new, old)


@checker
def _bundle_errors(new: Field, old: Field) -> None:
    signer, anchors = new["spec"]["signerName"], new["spec"]["trustBundle"]
    if (base := new["metadata"]["generateName"]).text:
        base.follows(names.as_prefix(_name_rule(signer.text)))
    new["metadata"]["name"].follows(_name_rule(signer.text))
    if signer:
        signer.add(signer_name_errors(signer.text, signer.path))
    if anchors.value != old["spec"]["trustBundle"].value and anchors.bytes_max(_BUNDLE_BYTES_MAX):
        _anchors(anchors)
    if old.is_set:
        signer.holding(signer.text).keeps(Field(old["spec"]["signerName"].text))


def _name_rule(signer: str) -> names.NameRule:
    prefix = f"{signer.replace('/', ':')}:" if signer else ""

    def problems(name: str) -> list[str]:
        if not signer and ":" in name:
            return ['ClusterTrustBundle without signer name must not have ":" in its name']
        if not name.startswith(prefix):
            return [
                f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
            ]
        return names.dns_subdomain(name.removeprefix(prefix))

    return problems


def _anchors(bundle: Field) -> None:
    blocks = list(pem_blocks(bundle.text))
    problems = [f"entry {at} {why}" for at, block in enumerate(blocks) if (why := _unfit(block))]
    places: dict[bytes, list[int]] = {}
    for at, block in enumerate(blocks):
        places.setdefault(block.der, []).append(at)
    problems = problems or [
        f"duplicate trust anchor (indices {go_printed(indices)})"
        for indices in places.values()
        if indices[1:]
    ]
    for problem in problems if blocks else ["at least one trust anchor must be provided"]:
        bundle.invalid(problem, _OMITTED)


def _unfit(block: PemBlock) -> str:
    """Return why a block is no trust anchor, or an empty string."""
    if block.label != "CERTIFICATE":
        return f"has bad block type: {block.label}"
    if block.has_headers:
        return "has PEM block headers"
    certificate = block.certificate()
    if certificate is None:
        return "does not parse as X.509"
    values = (extension.value for extension in certificate.extensions)
    is_authority = any(isinstance(value, x509.BasicConstraints) and value.ca for value in values)
    return "" if is_authority else "does not have the CA bit set"
