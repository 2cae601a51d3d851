"""Applies upstream's comment tags to built-in kinds, from the tables in `data`.

gates        `+featureGate`: drops the fields of feature gates that are off; `pod_gates` helps
defaults     `+default`
validation   `+k8s:` declarative validation; `rules` and `formats` check single values
outline      finds the tagged fields in a schema and in an object
"""
