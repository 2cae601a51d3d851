"""TokenReview, SubjectAccessReview and related APIs: create-only resources that are not stored."""

from collections.abc import Callable, Iterable, Mapping
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.authentication.requests import Authenticator
from kvstore_kube.apiserver.authentication.tokens import BadToken
from kvstore_kube.apiserver.authentication.users import User
from kvstore_kube.apiserver.authorization.rbac import EVERYTHING, Action, Rbac, Rule
from kvstore_kube.apiserver.endpoints.answers import answer_object
from kvstore_kube.apiserver.endpoints.negotiation import form_of
from kvstore_kube.apiserver.endpoints.objects_api import Asked
from kvstore_kube.apiserver.registry.rules import owned_by_update
from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.access_selectors import evaluation_error, selector_errors
from kvstore_kube.kube_api.errors import bad_request, invalid, method_not_allowed
from kvstore_kube.kube_api.field_errors import FieldError, Printed
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, string_at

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

    def serves(self, asked: Asked) -> bool:
        """Whether the resource is a review."""
        return asked.resource.plural in self._answers and not asked.info.subresource

    async def serve(self, asked: Asked) -> web.StreamResponse:
        """Evaluate a review, and return it with its status filled in.

        Raises:
            ApiError: 400, 405, 406, 422.
        """
        if asked.info.verb != "create":
            raise method_not_allowed()
        form = form_of(asked.http.headers.get("Accept", ""), has_rows=False)
        call = asked.write_call()
        review = await asked.object(call)
        metadata: JsonObject = {"creationTimestamp": None} | object_at(review, "metadata")
        self._check_metadata(asked, metadata)
        if asked.resource.is_namespaced:
            metadata["namespace"] = asked.info.namespace
        status = self._answers[asked.resource.plural](self, asked, review)
        answered = owned_by_update(call, review | {"metadata": metadata}, None) | {"status": status}
        if asked.resource.plural == _WHOAMI:
            answered["metadata"] = {"creationTimestamp": asked.context.now()}
        elif asked.resource.plural == _RULES:
            answered |= {"metadata": {"creationTimestamp": None}, "spec": {}}
        return answer_object(asked.http, answered, code=HTTPStatus.CREATED, form=form)

    def _check_metadata(self, asked: Asked, metadata: JsonObject) -> None:
        """Reject an access review with non-empty metadata."""
        if asked.resource.group != AUTHORIZATION or not asked.resource.plural.endswith(_ACCESS):
            return
        given = {name: value for name, value in metadata.items() if value}
        if asked.resource.is_namespaced and given.get("namespace") == asked.info.namespace:
            del given["namespace"]
        if given:
            self._refuse(asked, [field_errors.invalid("metadata", given, "must be empty")])

    def _token(self, _: Asked, review: JsonObject) -> JsonObject:
        token = string_at(review, "spec", "token")
        audiences = [str(one) for one in list_at(review, "spec", "audiences")]
        if not token:
            problem = "token is required for TokenReview in authentication"
            raise bad_request(problem)
        try:
            user, fitting = self._authenticator.user_of_token(token, audiences)
        except BadToken:
            return {"user": {}, "error": "invalid bearer token"}
        status: JsonObject = {"authenticated": True, "user": user.to_json()}
        return status | ({"audiences": fitting} if fitting else {})

    def _self(self, asked: Asked, _: JsonObject) -> JsonObject:
        return {"userInfo": asked.user.to_json()}

    def _access(self, asked: Asked, review: JsonObject) -> JsonObject:
        spec = object_at(review, "spec")
        user, groups = string_at(spec, "user"), list_at(spec, "groups")
        if not user and not groups:
            why = "at least one of user or group must be specified"
            self._refuse(asked, [field_errors.invalid("spec.user", user, why)])
        extra = {key: tuple(map(str, values)) for key, values in object_at(spec, "extra").items()}
        who = User(user, tuple(map(str, groups)), string_at(spec, "uid"), extra)
        return self._decided(who, self._action(asked, spec)) | _not_understood(spec)

    def _self_access(self, asked: Asked, review: JsonObject) -> JsonObject:
        spec = object_at(review, "spec")
        return self._decided(asked.user, self._action(asked, spec)) | _not_understood(spec)

    def _decided(self, user: User, action: Action) -> JsonObject:
        if self._is_open or not self._rbac.allows(user, action):
            return {"allowed": self._is_open}
        reason = self._rbac.reason(user, action)
        return {"allowed": True} | ({"reason": reason} if reason else {})

    def _action(self, asked: Asked, spec: JsonObject) -> Action:
        about, path = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
        if about is None and path is None:
            why = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
            self._refuse(asked, [field_errors.invalid("spec.resourceAttributes", "null", why)])
        if path is not None:
            why = "cannot be specified in combination with resourceAttributes" if about else ""
            if asked.resource.is_namespaced:
                why = "disallowed on this kind of request"
            if why:
                shown = Printed(
                    f"authorization.NonResourceAttributes{{Path:{quoted(string_at(path, 'path'))},"
                    f" Verb:{quoted(string_at(path, 'verb'))}}}"
                )
                where = "spec.nonResourceAttributes"
                self._refuse(asked, [field_errors.invalid(where, shown, why)])
            return Action(verb=string_at(path, "verb"), path=string_at(path, "path"))
        if problems := selector_errors(object_at(about), _RESOURCE):
            self._refuse(asked, problems)
        action = Action(**{name: string_at(about, name) for name in _ATTRIBUTES})
        if asked.resource.is_namespaced and action.namespace != asked.info.namespace:
            where = "spec.resourceAttributes.namespace"
            why = "must match metadata.namespace"
            self._refuse(asked, [field_errors.invalid(where, action.namespace, why)])
        return action

    def _rules(self, asked: Asked, review: JsonObject) -> JsonObject:
        namespace = string_at(review, "spec", "namespace")
        if not namespace:
            raise bad_request("no namespace on request")
        rules = list(EVERYTHING if self._is_open else self._rbac.rules(asked.user, namespace))
        return {
            "resourceRules": _told(rule for rule in rules if not rule.paths),
            "nonResourceRules": _told(rule for rule in rules if rule.paths),
            "incomplete": False,
        }

    def _refuse(self, asked: Asked, problems: list[FieldError]) -> None:
        raise invalid("", asked.resource.group, "", problems)

    _answers: Mapping[str, Callable[["Reviews", Asked, JsonObject], JsonObject]] = {
        "tokenreviews": _token,
        _WHOAMI: _self,
        "subjectaccessreviews": _access,
        "localsubjectaccessreviews": _access,
        "selfsubjectaccessreviews": _self_access,
        _RULES: _rules,
    }


def _not_understood(spec: JsonObject) -> JsonObject:
    error = evaluation_error(object_at(spec, "resourceAttributes"), _RESOURCE)
    return {"evaluationError": error} if error else {}


def _told(rules: Iterable[Rule]) -> list[JsonObject]:
    return [rule.to_json() for rule in rules]
