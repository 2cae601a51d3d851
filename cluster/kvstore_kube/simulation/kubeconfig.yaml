# The API server of a simulation. The name resolves nowhere else (RFC 6761).
apiVersion: v1
kind: Config
current-context: simulation
contexts:
- name: simulation
  context: {cluster: simulation, user: simulation, namespace: default}
clusters:
- name: simulation
  cluster: {server: "http://apiserver.invalid:6443"}
users:
- name: simulation
  user: {}
