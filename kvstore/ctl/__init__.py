"""The implementation of `kvstorectl`, a drop-in replacement for etcdctl 3.7.

Internal: not part of the public API.

    commands/     the command tree, with one module per group of commands
    output/       etcdctl's output formats, and the table printer for our own commands
    framework     click classes that parse flags as etcdctl does, and format usage errors
    settings      resolves the global flags, variables and contexts through the client library
    session       builds clients from the settings, and prints responses; `reporting_client` keeps
                  the protobuf response behind a method's result, for -w json and the like
    connecting    the same connection flags, for subcommands of `kvstore`
    failure       exit codes; `hints` suggests fixes for common errors
    moments       parses `--at`, `--from` and `--to`; `past` resolves them to revisions
    documents/    JSON, YAML and .env for `export` and `import`
    importing     writes an import atomically where possible, and reports a partial one
    leased_keys   the option and the warning of the commands that spare leased keys
    paths         keys as folders, for `kvstore shell`
    input_lines   reads standard input in any Unicode encoding
    go_text       Go's quoting, byte sizes and integer parsing

The client is imported only when a command runs, so `--help` and completion are fast.
"""
