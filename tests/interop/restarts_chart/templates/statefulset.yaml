apiVersion: v1
kind: Service
metadata: {name: {{ .Release.Name }}}
spec:
  selector: {app: {{ .Release.Name }}}
  ports: [{port: 80}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ .Release.Name }}}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  serviceName: {{ .Release.Name }}
  selector: {matchLabels: {app: {{ .Release.Name }}}}
  template:
    metadata: {labels: {app: {{ .Release.Name }}}}
    spec:
      initContainers:
      - name: configure
        image: {{ .Values.image }}
        command: [sh, -ec, "echo configured > /site/index.html; echo initialized >> /data/journal"]
        volumeMounts: &mounts
        - {name: site, mountPath: /site}
        - {name: data, mountPath: /data}
      - name: network  # fails if it runs twice in one network
        image: {{ .Values.image }}
        command: [ip, address, add, 192.0.2.1/32, dev, lo]
        securityContext: {capabilities: {add: [NET_ADMIN]}}
      - name: sidecar
        image: {{ .Values.image }}
        restartPolicy: Always
        command: [sh, -c, "trap exit TERM; httpd -f -p 192.0.2.1:81 -h /site & wait $!"]
        volumeMounts: *mounts
      containers:
      - name: web
        image: {{ .Values.image }}
        command: [sh, -c, "trap exit TERM; httpd -f -p 80 -h /site & wait $!"]
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 1, timeoutSeconds: 30}
        volumeMounts: *mounts
      volumes:
      - {name: site, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
