"""Publishes the root CA certificate in every namespace."""

from kvstore_kube.controllers.identity.service_accounts import PerNamespaceController
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import CONFIG_MAPS
from kvstore_kube.kube_api.objects import JsonObject

CERTIFICATE = "kube-root-ca.crt"
_KEY = "ca.crt"


class RootCertificateController(PerNamespaceController):
    """Maintains the ConfigMap with the CA bundle that pods use to verify the API server."""

    name = "root-ca-certificate-publisher"

    def __init__(self, environment: Environment, certificate: str) -> None:
        self._certificate = certificate
        super().__init__(environment, CONFIG_MAPS, CERTIFICATE)

    def _body(self) -> JsonObject:
        return {"data": {_KEY: self._certificate}}
