"""Cluster DNS: records for Services, and for the pods behind headless Services.

Internal: not part of the public API.

    zone        builds the records of the Kubernetes DNS specification 1.1 (pure)
    server      serves them over UDP and TCP; dnspython encodes and decodes the messages
    forwarding  forwards other queries to upstream servers

The server is authoritative for the cluster domain. It forwards all other queries to the host's name
servers, and returns REFUSED if none of them responds.
"""
