"""The command group `kvstore kube`; each command is imported when it is called."""

from importlib import import_module

import click

from kvstore.local import extras

COMMANDS = {
    "apiserver": (
        "kvstore_kube.cli.apiserver:apiserver",
        "Run the Kubernetes API server.",
    ),
    "assets": ("kvstore_kube.cli.assets:assets", "Write envtest binaries; print their directory."),
    "controller-manager": (
        "kvstore_kube.cli.controller_manager:controller_manager",
        "Run the built-in controllers.",
    ),
    "diff": ("kvstore_kube.cli.history:diff", "Diff an object against its previous revision."),
    "dns": ("kvstore_kube.cli.dns:dns", "Run the cluster DNS server."),
    "faults": ("kvstore_kube.cli.controls:faults", "Inject faults into a test's API server."),
    "history": ("kvstore_kube.cli.history:history", "List the revisions of an object."),
    "kubeconfig": (
        "kvstore_kube.cli.kubeconfigs:kubeconfig",
        "Print or merge a cluster's kubeconfig.",
    ),
    "kubelet": ("kvstore_kube.cli.kubelet:kubelet", "Run a node's pods."),
    "load": ("kvstore_kube.cli.load:load", "Load an image archive or a program into a cluster."),
    "nodes": (
        "kvstore_kube.cli.nodes:run_nodes",
        "Run the control plane and nodes on this machine.",
    ),
    "proxy": ("kvstore_kube.cli.proxy:proxy", "Run a node's service proxy (kube-proxy)."),
    "report": ("kvstore_kube.cli.controls:report", "Show what a test's clients have done."),
    "scheduler": (
        "kvstore_kube.cli.scheduler:scheduler",
        "Run the scheduler, which assigns pods to nodes.",
    ),
}


class _Commands(click.Group):
    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands, without importing them."""
        return sorted({*super().list_commands(ctx), *COMMANDS})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import a command.

        Raises:
            click.ClickException: the `kube` extra is not installed.
        """
        if cmd_name not in COMMANDS:
            return super().get_command(ctx, cmd_name)
        module, _, name = COMMANDS[cmd_name][0].partition(":")
        try:
            command = getattr(import_module(module), name)
        except ModuleNotFoundError:
            extras.require("kube")
            command = getattr(import_module(module), name)
        assert isinstance(command, click.Command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands without importing them."""
        with formatter.section("Commands"):
            formatter.write_dl([(name, COMMANDS[name][1]) for name in self.list_commands(ctx)])


@click.group(cls=_Commands)
def kube() -> None:
    """Run and inspect a Kubernetes control plane backed by kvstore."""
