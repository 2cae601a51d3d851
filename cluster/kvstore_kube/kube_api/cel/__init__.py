"""The Common Expression Language (CEL), as Kubernetes has it.

    environment = Environment({"device": object_type("Device", {"driver": STRING.sized(63)})})
    program = compile_expression("device.driver.startsWith('gpu')", environment)
    program.type == BOOL
    value, error, cost = program.run({"device": {"driver": "gpu.example.com"}})

programs     `Environment` and `Program`
cache        `compile_expression`
types        the types to declare variables with
values       the values that are not JSON, and equality
time_text    durations and timestamps as text
errors       the errors of compiling and evaluating
effort       bounds the work for a request
regexes      regular expressions within that bound

compiler                                 runs the passes below
lexer, parser, macros, syntax            text to a tree
checker, unification, literals           checks the tree
estimator                                its greatest cost
evaluator, calls, loops, access, frames  the tree to closures
overloads, library                       the functions
"""

from kvstore_kube.kube_api.cel.cache import compile_expression
from kvstore_kube.kube_api.cel.errors import CompileError
from kvstore_kube.kube_api.cel.programs import (
    COST_BUDGET,
    OVER_LIMIT,
    Environment,
    Program,
    Result,
    message_of,
)

__all__ = [
    "COST_BUDGET",
    "OVER_LIMIT",
    "CompileError",
    "Environment",
    "Program",
    "Result",
    "compile_expression",
    "message_of",
]
