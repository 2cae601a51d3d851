"""TokenReview, SubjectAccessReview and related APIs: create-only resources that are not stored."""

from collections.abc import Callable, Iterable, Mapping
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.authentication.authenticator import Authenticator
from kvstore_kube.apiserver.authorization.rbac import EVERYTHING, Action, Rbac, Rule
from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.endpoints.responses import object_response
from kvstore_kube.apiserver.registry.field_managers import owned_by_create
from kvstore_kube.apiserver.request.info import NODE_NAME, selected
from kvstore_kube.apiserver.request.negotiation import form_of
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.apiserver.serviceaccount.tokens import BadToken
from kvstore_kube.kube_api.access_selectors import evaluation_error
from kvstore_kube.kube_api.errors import bad_request, invalid, method_not_allowed
from kvstore_kube.kube_api.go_fields import zero_metadata
from kvstore_kube.kube_api.metadata import SERVER_FIELDS
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.validation.reviews import review_errors

_ATTRIBUTES = (
    "verb", "group", "version", "resource", "subresource", "namespace", "name",
)  # fmt: skip
AUTHORIZATION = "authorization.k8s.io"
_ACCESS = "accessreviews"
_RESOURCE = "spec.resourceAttributes"
_RULES = "selfsubjectrulesreviews"
_WHOAMI = "selfsubjectreviews"


class Reviews:
    """Serves the reviews of authentication.k8s.io and authorization.k8s.io."""

    def __init__(self, authenticator: Authenticator, rbac: Rbac, *, is_open: bool) -> None:
        self._authenticator = authenticator
        self._rbac = rbac
        self._is_open = is_open

    def serves(self, request: ResourceRequest) -> bool:
        """Whether the resource is a review."""
        resource = request.resource
        is_review = resource.plural in self._evaluators and not resource.is_custom
        return is_review and not request.info.subresource

    async def serve(self, request: ResourceRequest) -> web.StreamResponse:
        """Evaluate a review, and return it with its status filled in.

        Raises:
            ApiError: 400, 405, 406, 422.
        """
        if request.info.verb != "create":
            raise method_not_allowed()
        form = form_of(request.http.headers.get("Accept", ""), has_rows=False)
        call = request.write_call()
        review = await request.object(call)
        sent = object_at(review, "metadata")
        metadata = zero_metadata() | {k: v for k, v in sent.items() if k not in SERVER_FIELDS}
        review["metadata"] = metadata
        if request.resource.plural.endswith(_ACCESS):
            call.check_namespace(review)
            if problems := review_errors(request.resource.kind, review, request.info.namespace):
                raise invalid("", AUTHORIZATION, "", problems)
        if request.resource.is_namespaced:
            metadata["namespace"] = request.info.namespace
        status = self._evaluators[request.resource.plural](self, request, review)
        result = owned_by_create(call, review | {"metadata": metadata}, None) | {"status": status}
        if request.resource.plural == _WHOAMI:
            result["metadata"] = {"creationTimestamp": request.context.now()}
        elif request.resource.plural == _RULES:
            result |= {"metadata": zero_metadata(), "spec": {}}
        return object_response(request.http, result, code=HTTPStatus.CREATED, form=form)

    def _token(self, _: ResourceRequest, review: JsonObject) -> JsonObject:
        token = string_at(review, "spec", "token")
        audiences = [str(audience) for audience in list_at(review, "spec", "audiences")]
        if not token:
            problem = "token is required for TokenReview in authentication"
            raise bad_request(problem)
        try:
            user, fitting = self._authenticator.user_of_token(token, audiences)
        except BadToken:
            return {"user": {}, "error": "invalid bearer token"}
        status: JsonObject = {"authenticated": True, "user": user.to_json()}
        if error := string_at(review, "status", "error"):  # kube-apiserver does not clear it
            status["error"] = error
        return status | ({"audiences": fitting} if fitting else {})

    def _self(self, request: ResourceRequest, _: JsonObject) -> JsonObject:
        return {"userInfo": request.user.to_json()}

    def _access(self, _: ResourceRequest, review: JsonObject) -> JsonObject:
        spec = object_at(review, "spec")
        user, groups = string_at(spec, "user"), list_at(spec, "groups")
        extra = {key: tuple(map(str, values)) for key, values in object_at(spec, "extra").items()}
        who = User(user, tuple(map(str, groups)), string_at(spec, "uid"), extra)
        return self._decided(who, _action(spec)) | _not_understood(spec)

    def _self_access(self, request: ResourceRequest, review: JsonObject) -> JsonObject:
        spec = object_at(review, "spec")
        return self._decided(request.user, _action(spec)) | _not_understood(spec)

    def _decided(self, user: User, action: Action) -> JsonObject:
        if self._is_open or not self._rbac.allows(user, action):
            return {"allowed": self._is_open}
        reason = self._rbac.reason(user, action)
        return {"allowed": True} | ({"reason": reason} if reason else {})

    def _rules(self, request: ResourceRequest, review: JsonObject) -> JsonObject:
        namespace = string_at(review, "spec", "namespace")
        if not namespace:
            raise bad_request("no namespace on request")
        rules = list(EVERYTHING if self._is_open else self._rbac.rules(request.user, namespace))
        return {
            "resourceRules": _rules_json(rule for rule in rules if not rule.paths),
            "nonResourceRules": _rules_json(rule for rule in rules if rule.paths),
            "incomplete": False,
        }

    _evaluators: Mapping[str, Callable[["Reviews", ResourceRequest, JsonObject], JsonObject]] = {
        "tokenreviews": _token,
        _WHOAMI: _self,
        "subjectaccessreviews": _access,
        "localsubjectaccessreviews": _access,
        "selfsubjectaccessreviews": _self_access,
        _RULES: _rules,
    }


def _action(spec: JsonObject) -> Action:
    if (path := spec.get("nonResourceAttributes")) is not None:
        return Action(verb=string_at(path, "verb"), path=string_at(path, "path"))
    wanted = object_at(spec, "resourceAttributes")
    node = _selected_node(object_at(wanted, "fieldSelector"))
    return Action(**{name: string_at(wanted, name) for name in _ATTRIBUTES}, selected_node=node)


def _selected_node(selector: JsonObject) -> str:
    for requirement in list_at(selector, "requirements"):
        match requirement:
            case {"key": key, "operator": "In", "values": [str(node)]} if key == NODE_NAME:
                return node
    return selected(string_at(selector, "rawSelector"), NODE_NAME)


def _not_understood(spec: JsonObject) -> JsonObject:
    error = evaluation_error(object_at(spec, "resourceAttributes"), _RESOURCE)
    return {"evaluationError": error} if error else {}


def _rules_json(rules: Iterable[Rule]) -> list[JsonObject]:
    return [rule.to_json() for rule in rules]
