"""`kvstore tls`: a private CA, and certificates for members and clients."""

from datetime import UTC, datetime
from pathlib import Path

import click

from kvstore.local.tls_directory import MEMBER_NAME, PEER_HOST, TlsDirectory

HOSTS_DEFAULT = (PEER_HOST, "127.0.0.1", "::1")
DAYS_DEFAULT = 365
_CA_DAYS = 3650
_RESERVED_NAMES = ("ca", "ca-key", "member", "member-key", "client-key", "crl")
"""Refused even while the file is absent, as an offline CA key is."""

_directory_option = click.option(
    "--dir",
    "directory",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("tls"),
    show_default=True,
    callback=lambda _context, _option, value: TlsDirectory(value.resolve()),
    help="Directory of the certificates.",
)
_days_option = click.option(
    "--days",
    type=click.IntRange(min=1),
    default=DAYS_DEFAULT,
    show_default=True,
    help="Validity period in days.",
)


@click.group()
def tls() -> None:
    """Create a private CA and certificates for a cluster and its clients."""


@tls.command(
    epilog="Examples: `kvstore tls init`, `kvstore tls init --host db1.lan --host 10.0.0.5`"
)
@_directory_option
@click.option(
    "--host",
    "hosts",
    multiple=True,
    help="Host name or IP address of the members; repeatable (default: those in the "
    "existing certificate).",
)
@click.option("--name", help="Common name of the members (default: the existing one, or `member`).")
@_days_option
def init(directory: TlsDirectory, hosts: tuple[str, ...], name: str | None, days: int) -> None:
    """Create a CA, a member certificate, a client certificate and a revocation list.

    Run it again to renew the certificates. The CA is kept, so existing certificates remain valid.
    The common name and hosts are kept unless you specify new ones.
    """
    now = datetime.now(UTC)
    if directory.create_ca(now=now, days=_CA_DAYS):
        click.echo(f"created a CA: {directory.ca}")
    last = directory.names(MEMBER_NAME)
    if name is None:
        name = last.common_name if last else "member"
    reached = list(dict.fromkeys([*HOSTS_DEFAULT, *(hosts or (last.hosts if last else ()))]))
    directory.renew_crl(now=now)
    directory.issue(MEMBER_NAME, name, reached, now=now, days=days)
    directory.issue("client", "client", [], now=now, days=days)
    click.echo(f"created certificates for {', '.join(reached)}, and for a client")
    click.echo("Start members with:")
    click.echo("  " + " ".join(directory.member_flags()))
    click.echo("and connect to them with:")
    click.echo("  " + " ".join(f"--{name}={value}" for name, value in directory.client().items()))


@tls.command(
    epilog="Examples: `kvstore tls client alice`, `kvstore tls client patroni --no-common-name`"
)
@click.argument("name")
@click.option(
    "--no-common-name",
    is_flag=True,
    help="Omit the common name. With authentication enabled, the JSON gateway rejects "
    "client certificates that have one; such clients log in with a password.",
)
@_directory_option
@_days_option
def client(name: str, directory: TlsDirectory, days: int, *, no_common_name: bool) -> None:
    """Create a client certificate for NAME.

    With --client-cert-auth, members use its common name as the user name.
    """
    if not name or "/" in name or name in _RESERVED_NAMES:
        raise click.BadParameter(f"{name!r} is not a valid client name")
    directory.check_client_files(name)
    directory.issue(name, "" if no_common_name else name, [], now=datetime.now(UTC), days=days)
    certificate, key = directory.pair(name)
    click.echo(f"created {certificate} and {key}")


@tls.command(
    epilog="Examples: `kvstore tls revoke alice`, `kvstore tls revoke member --keep-current`"
)
@click.argument("name")
@click.option(
    "--keep-current",
    is_flag=True,
    help="Revoke only the certificates that renewals have replaced, not the one in NAME.pem.",
)
@_directory_option
def revoke(name: str, directory: TlsDirectory, *, keep_current: bool) -> None:
    """Add all certificates of NAME to the revocation list (CRL).

    Members that have the list refuse them, and close their open connections.
    """
    revoked = directory.revoke(name, now=datetime.now(UTC), keeps_current=keep_current)
    count = len({entry.serial for entry in revoked})
    click.echo(f"revoked {count} certificate{'' if count == 1 else 's'} of {name}")
    click.echo(
        f"Copy {directory.crl} to every member. Those that run with --client-crl-file and "
        "--peer-crl-file apply it within a second."
    )
    if any(entry.is_adopted for entry in directory.index().named(name)):
        click.echo(
            f"Warning: {name} is older than {directory.index_file.name}. If it was renewed before "
            "that, its earlier certificates remain valid. To revoke one, copy it to "
            f"{directory.pair('OLD')[0]}, and run `kvstore tls revoke OLD`.",
            err=True,
        )
    if name == MEMBER_NAME and not keep_current:
        click.echo(
            "Warning: members with this CRL refuse each other until they have a new certificate. "
            "Run `kvstore tls init`, and copy that certificate to every member first.",
            err=True,
        )


@tls.command(name="list", epilog="Example: `kvstore tls list --dir /etc/kvstore/tls`")
@_directory_option
def list_certificates(directory: TlsDirectory) -> None:
    """List the certificates that were issued, including those that renewals have replaced."""
    if not directory.ca.exists():
        raise click.ClickException(f"no CA in {directory.path}; specify its directory with --dir")
    now, index = datetime.now(UTC), directory.index()
    rows = [("NAME", "SERIAL", "EXPIRES", "STATE")]
    for entry in sorted(index.entries, key=lambda entry: entry.name):
        is_revoked = entry.serial in index.revoked
        state = "revoked" if is_revoked else "expired" if entry.expires < now else "valid"
        rows.append((entry.name, f"{entry.serial:040X}", f"{entry.expires:%Y-%m-%d}", state))
    width = max(len(name) for name, *_ in rows)
    for name, serial, expires, state in rows:
        click.echo(f"{name:{width}}  {serial:40}  {expires:10}  {state}")
