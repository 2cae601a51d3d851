# The custom resources for each operator, created repeatedly with different values of NAME.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: NAME}
spec:
  secretName: NAME-tls
  dnsNames: [NAME.example.com]
  issuerRef: {name: own}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: NAME
  annotations: {cert-manager.io/inject-ca-from: default/NAME}
webhooks:
  - name: never.example.com
    clientConfig: {service: {namespace: default, name: never}}
    rules: [{apiGroups: [never.example.com], apiVersions: [v1], resources: [nevers], operations: [CREATE]}]
    sideEffects: None
    admissionReviewVersions: [v1]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  endpoints: [{port: web}]
---
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: NAME}
spec:
  replicas: 1
  serviceMonitorSelector: {}
---
apiVersion: java.example.com/v1
kind: Gadget
metadata: {name: NAME}
