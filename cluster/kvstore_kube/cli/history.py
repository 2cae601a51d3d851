"""`kvstore kube history` and `kvstore kube diff`."""

from collections.abc import Callable
from functools import partial, wraps
from pathlib import Path

import click

from kvstore.ctl.connecting import click_error, connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.apiserver.storage.encryption import Encryption
from kvstore_kube.apiserver.storage.store import AsyncClient, RpcError
from kvstore_kube.cli import object_history
from kvstore_kube.cli.path_types import FILE
from kvstore_kube.kube_api.objects import JsonObject

_PARAMETERS = (
    click.argument("resource"),
    click.argument("name"),
    click.option(
        "-n", "--namespace", default="default", show_default=True, help="Namespace of the object."
    ),
    click.option(
        "--endpoints",
        help="Comma-separated kvstore endpoints. Default: kvstorectl's endpoints and TLS settings.",
    ),
    click.option(
        "--cacert", type=FILE, help="CA bundle that verifies the store's server certificates."
    ),
    click.option("--cert", type=FILE, help="Client certificate for connecting to the store."),
    click.option("--key", type=FILE, help="Private key for --cert."),
    click.option(
        "--encryption-provider-config",
        type=FILE,
        help="The API server's EncryptionConfiguration, for an object that is encrypted.",
    ),
)
_with_login = partial(connection_options, names=("user", "password"))


def _of_an_object(command: Callable[..., None]) -> Callable[..., None]:
    """Add the arguments that identify an object, and pass its versions to the command."""

    @wraps(command)
    def run(  # noqa: PLR0913  # one parameter per flag
        *,
        resource: str,
        name: str,
        namespace: str,
        context: str | None,
        endpoints: str | None,
        cacert: Path | None,
        cert: Path | None,
        key: Path | None,
        user: str | None,
        password: str | None,
        encryption_provider_config: Path | None,
        **own: int | None,
    ) -> None:
        if (cert is None) != (key is None):
            raise click.UsageError("--cert and --key must be used together")
        files = {"cacert": cacert, "cert": cert, "key": key}
        flags = {"context": context, "endpoints": endpoints, "user": user, "password": password}
        session = session_of(flags | {flag: str(file) for flag, file in files.items() if file})
        try:
            encryption = Encryption(encryption_provider_config, root=object_history.ROOT)
            client = AsyncClient(**session.client_arguments())
            versions = object_history.read(client, resource, namespace, name, encryption)
            if not versions:
                raise click.ClickException(f"no history found for {resource} {name}")
            command(versions, **own)
        except (InvalidFile, Unreadable) as error:
            raise click.ClickException(str(error)) from error
        except Stop as stop:
            raise click_error(stop) from stop
        except object_history.UnknownResource:
            raise click.ClickException(
                f"unknown resource {resource}; name a custom resource as PLURAL.GROUP"
            ) from None
        except RpcError as error:
            raise click.ClickException(f"cannot read from the store: {error}") from error

    for parameter in reversed(_PARAMETERS):
        parameter(run)
    return run


@_with_login
@click.command(epilog="Example: `kvstore kube history deployment web`")
@_of_an_object
@click.option(
    "--limit",
    type=click.IntRange(min=1),
    default=50,
    show_default=True,
    help="Maximum number of revisions to list.",
)
def history(versions: list[object_history.Version], *, limit: int) -> None:
    """List an object's revisions, newest first, with the field manager that wrote last."""
    for moment in versions[:limit]:
        if problem := moment.problem:
            click.echo(f"{moment.revision}\t{problem}")
            continue
        if (obj := moment.obj) is None:
            click.echo(f"{moment.revision}\tdeleted")
            continue
        metadata = obj["metadata"]
        managers: list[JsonObject] = metadata.get("managedFields") or []
        last: JsonObject = max(
            managers, key=lambda manager: str(manager.get("time", "")), default={}
        )
        columns = (f"generation {metadata.get('generation', '-')}", last.get("manager", "-"))
        click.echo("\t".join((str(moment.revision), last.get("time", "-"), *columns)))
    _require_readable(versions[0])


def _require_readable(version: object_history.Version) -> None:
    if problem := version.problem:
        raise click.ClickException(f"revision {version.revision} is {problem}")


@_with_login
@click.command(epilog="Example: `kvstore kube diff deployment web`")
@_of_an_object
@click.option(
    "--revision", type=int, help="Revision to compare with its predecessor. Default: the latest."
)
def diff(versions: list[object_history.Version], *, revision: int | None) -> None:
    """Diff an object against its previous revision."""
    if revision is not None:
        versions = [version for version in versions if version.revision <= revision]
    if not versions:
        raise click.ClickException("the revision does not exist or has been compacted")
    _require_readable(versions[0])
    older = versions[1] if len(versions) > 1 else object_history.Version(0, None)
    click.echo(object_history.difference(older, versions[0]), nl=False)
