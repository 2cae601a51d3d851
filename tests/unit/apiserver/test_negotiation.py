import pytest

from kvstore_kube.apiserver.request.negotiation import Form, Shape, form_of
from kvstore_kube.kube_api.errors import ApiError

TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


@pytest.mark.parametrize(
    ("accept", "wanted"),
    [
        ("", Form()),
        ("*/*", Form()),
        ("application/json, */*", Form()),
        ("application/vnd.kubernetes.protobuf,application/json", Form()),
        ("application/vnd.kubernetes.protobuf", Form()),
        ("application/yaml", Form(is_yaml=True)),
        (f"{TABLE},application/json", Form(shape=Shape.TABLE)),
        ("application/json;g=meta.k8s.io;v=v1;as=PartialObjectMetadata", Form(shape=Shape.PARTIAL)),
        (
            "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
            Form(shape=Shape.PARTIAL),
        ),
        ("application/json;as=Table;v=v9;g=meta.k8s.io,application/json", Form()),
        ("application/json;stream=watch", Form()),
    ],
)
def test_the_first_supported_form_is_chosen(accept: str, wanted: Form) -> None:
    assert form_of(accept) == wanted


def test_an_unsupported_form_is_not_acceptable() -> None:
    with pytest.raises(ApiError) as refused:
        form_of("text/html")
    assert refused.value.code == 406


def test_a_review_has_no_table() -> None:
    table = "application/json;as=Table;v=v1;g=meta.k8s.io"
    with pytest.raises(ApiError) as refused:
        form_of(table, has_rows=False)
    assert refused.value.code == 406
    assert form_of(f"{table},application/yaml", has_rows=False) == Form(is_yaml=True)
