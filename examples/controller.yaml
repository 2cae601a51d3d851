# Two replicas of controller.py, with rights in their own namespace only.
apiVersion: v1
kind: ServiceAccount
metadata: {name: greetings}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: greetings}
rules:
- {apiGroups: [example.com], resources: [greetings], verbs: [list, watch]}
- {apiGroups: [""], resources: [configmaps], verbs: [list, watch, create, update]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: greetings}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: greetings}
subjects: [{kind: ServiceAccount, name: greetings}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: greetings}
spec:
  replicas: 2
  selector: {matchLabels: {app: greetings}}
  template:
    metadata: {labels: {app: greetings}}
    spec:
      serviceAccountName: greetings
      containers:
      - name: controller
        image: python  # outside a local cluster: an image of yours that has kvstore[kube]
        command: [python, /app/controller.py, --in-pod, --leader-elect]
        volumeMounts: [{name: code, mountPath: /app}]
      volumes:
      - {name: code, configMap: {name: greetings-code}}
