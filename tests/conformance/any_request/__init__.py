"""Differential fuzzing against etcd: any method, any value in any field, any caller.

`values` generates boundary values, and a few shared names so that requests interact. `forms`
encodes them as valid or malformed protobuf and JSON, from the service descriptors. `generator`
builds whole requests from a seed, `servers` sends them, and `world` resets the store for each
series. `contents` normalizes responses. `comparison` runs a series against two servers, or against
recorded responses, and reports every difference that `differences` does not explain.

    python -m tests.conformance.any_request --count 100000 --etcd /path/to/etcd
"""
