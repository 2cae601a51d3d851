"""The Common Expression Language (CEL), as admission policies and CRD validation rules use it.

expressions           compiles and evaluates expressions
syntax                rewrites syntax that the CEL library lacks
functions             Kubernetes' extension functions
formats               the `format` library, and string formatting
authorizer_functions  the `authorizer` variable
library               imports the CEL library lazily
"""
