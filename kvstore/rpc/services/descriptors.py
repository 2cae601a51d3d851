"""Serves reflection requests from the descriptors of the generated messages."""

from collections.abc import Collection, Iterator
from typing import Final

from google.protobuf.descriptor import Descriptor, FileDescriptor

from kvstore.base.errors import Code, RequestRefused
from kvstore.rpc.pipeline import decoded
from kvstore.wire.pb import reflection_pb2, reflection_v1alpha_pb2

_POOL: Final = reflection_v1alpha_pb2.DESCRIPTOR.pool
"""Has every service of the server, whose modules import their own messages."""


class EmptyRequest(RequestRefused):
    """The request asks for nothing that this version of the protocol knows."""

    code = Code.INVALID_ARGUMENT
    message = "invalid reflection request: message_request is not set"


class Descriptors:
    """The files that define some services, and the files that they import; no others."""

    def __init__(self, services: Collection[str]) -> None:
        self._services = sorted(services)
        self._files = {
            file.name: file
            for service in services
            for file in _with_imports(_POOL.FindServiceByName(service).file)
        }
        self._symbols = {name: file for file in self._files.values() for name in _symbols(file)}

    def respond(self, raw: bytes, sent_files: set[str]) -> bytes:
        """Return the encoded response, and add the files in it to the stream's `sent_files`.

        Raises:
            RpcError: the request is malformed. An unknown name is reported in the response.
        """
        request = decoded(reflection_pb2.ServerReflectionRequest, raw)
        response = reflection_pb2.ServerReflectionResponse(
            valid_host=request.host, original_request=request
        )
        match request.WhichOneof("message_request"):
            case "list_services":
                for name in self._services:
                    response.list_services_response.service.add(name=name)
            case "file_by_filename":
                _add_files(response, self._files.get(request.file_by_filename), sent_files)
            case "file_containing_symbol":
                _add_files(response, self._symbols.get(request.file_containing_symbol), sent_files)
            case "all_extension_numbers_of_type" if (
                name := request.all_extension_numbers_of_type
            ) in self._symbols:
                response.all_extension_numbers_response.base_type_name = name
            case "all_extension_numbers_of_type" | "file_containing_extension":
                _not_found(response)  # the API has no extensions
            case None:
                raise EmptyRequest
        return response.SerializeToString()


def _add_files(
    response: reflection_pb2.ServerReflectionResponse, file: FileDescriptor | None, sent: set[str]
) -> None:
    """Add `file`, and those of its imports that the client does not have yet."""
    if file is None:
        _not_found(response)
        return
    sent.discard(file.name)
    for needed in _with_imports(file):
        if needed.name not in sent:
            sent.add(needed.name)
            response.file_descriptor_response.file_descriptor_proto.append(needed.serialized_pb)


def _not_found(response: reflection_pb2.ServerReflectionResponse) -> None:
    response.error_response.error_code = Code.NOT_FOUND
    response.error_response.error_message = "not found in the API of this server"


def _with_imports(file: FileDescriptor) -> Iterator[FileDescriptor]:
    """Yield `file`, then what it imports directly or indirectly, possibly more than once."""
    yield file
    for imported in file.dependencies:
        yield from _with_imports(imported)


def _symbols(file: FileDescriptor) -> Iterator[str]:
    """Yield every name that `file` defines.

    The pool's own lookup would also find internal messages, and it misses methods and fields.
    """
    for service in file.services_by_name.values():
        yield service.full_name
        yield from (method.full_name for method in service.methods)
    for enum in file.enum_types_by_name.values():
        yield enum.full_name
        yield from (f"{file.package}.{value.name}" for value in enum.values)
    for message in file.message_types_by_name.values():
        yield from _message_symbols(message)


def _message_symbols(message: Descriptor) -> Iterator[str]:
    yield message.full_name
    parts = (*message.fields_by_name, *message.oneofs_by_name, *message.enum_types_by_name)
    # An enum's values are in the scope that contains the enum.
    for name in (*parts, *message.enum_values_by_name):
        yield f"{message.full_name}.{name}"
    for nested in message.nested_types:
        yield from _message_symbols(nested)
