"""Constants for the built-in resources that controllers use. The API server shares them."""

from kvstore_kube.kube_api.built_in import *  # noqa: F403 - re-exports every constant
