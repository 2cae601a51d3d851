{{- $name := .Release.Name }}
{{- $domain := include "kvstore.domain" . }}
{{- $backup := .Values.backup }}
{{- $peers := list }}
{{- range until (int .Values.members) }}
{{- $peers = append $peers (printf "%s-%d=https://%s-%d.%s:2380" $name . $name . $domain) }}
{{- end }}
{{- $cluster := print "--initial-cluster=" (join "," $peers) }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if not (has $cluster (first .spec.template.spec.containers).args) }}
{{- fail "members and clusterDomain cannot be changed: install another release, and migrate to it" }}
{{- end }}
{{- end }}
{{- if and $backup.s3 $backup.claimName }}
{{- fail "set either backup.s3 or backup.claimName, not both" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "kvstore.labels" . }}
spec:
  replicas: {{ .Values.members }}
  serviceName: {{ $name }}-members
  # No member is ready without a majority, so they cannot start one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "kvstore.labels" . }}
  template:
    metadata:
      labels: {{ include "kvstore.labels" . }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      automountServiceAccountToken: false
      # A Service named etcd would set ETCD_* variables, which kvstored reads as flags.
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "kvstore.labels" . }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: kvstore
        image: {{ required "set image to one built from the Containerfile" .Values.image | quote }}
        imagePullPolicy: {{ .Values.imagePullPolicy }}
        args:
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/kvstore/data
        - --listen-client-urls=https://0.0.0.0:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --advertise-client-urls=https://$(POD_NAME).{{ $domain }}:2379
        - --initial-advertise-peer-urls=https://$(POD_NAME).{{ $domain }}:2380
        - {{ $cluster }}
        - --initial-cluster-state={{ .Values.clusterState }}
        - --auto-compaction-retention={{ include "kvstore.plain" .Values.compactionRetention }}
        {{- range list "" "peer-" }}
        - --{{ . }}client-cert-auth
        - --{{ . }}trusted-ca-file=/etc/kvstore/tls/ca.crt
        - --{{ . }}cert-file=/etc/kvstore/tls/tls.crt
        - --{{ . }}key-file=/etc/kvstore/tls/tls.key
        {{- end }}
        # DNS lags behind a pod's address, so peers are known by a name that clients lack.
        - --peer-skip-client-san-verification
        - --peer-cert-allowed-hostname={{ $domain }}
        {{- if or $backup.s3 $backup.claimName }}
        - {{ print "--backup-target=" ($backup.s3 | default (print "/backup/" $name)) | quote }}
        - --backup-retention={{ include "kvstore.plain" $backup.retention }}
        {{- if $backup.keySecretName }}
        - --backup-key-file=/etc/kvstore/backup/key
        {{- end }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        # For kvstorectl in `kubectl exec`.
        - {name: ETCDCTL_ENDPOINTS, value: "https://$(POD_NAME).{{ $domain }}:2379"}
        - {name: ETCDCTL_CACERT, value: /etc/kvstore/tls/ca.crt}
        - {name: ETCDCTL_CERT, value: /etc/kvstore/tls/tls.crt}
        - {name: ETCDCTL_KEY, value: /etc/kvstore/tls/tls.key}
        {{- with $backup.credentialsSecretName }}
        envFrom:
        - secretRef: {name: {{ quote . }}}
        {{- end }}
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        # Recovering a large store, or waiting for a repair, may take long.
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 2
          timeoutSeconds: 5
          failureThreshold: 900
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          timeoutSeconds: 5
          failureThreshold: 12
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 2
          timeoutSeconds: 5
        resources: {{ toJson .Values.resources }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/kvstore}
        - {name: tmp, mountPath: /tmp}
        - {name: tls, mountPath: /etc/kvstore/tls, readOnly: true}
        {{- if $backup.claimName }}
        - {name: backup, mountPath: /backup}
        {{- end }}
        {{- if $backup.keySecretName }}
        - {name: backup-key, mountPath: /etc/kvstore/backup, readOnly: true}
        {{- end }}
      volumes:
      - {name: tmp, emptyDir: {}}
      - name: tls
        secret: {secretName: {{ .Values.tls.secretName | default (print $name "-member") | quote }}, defaultMode: 0440}
      {{- with $backup.claimName }}
      - name: backup
        persistentVolumeClaim: {claimName: {{ quote . }}}
      {{- end }}
      {{- with $backup.keySecretName }}
      - name: backup-key
        secret: {secretName: {{ quote . }}, defaultMode: 0440}
      {{- end }}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.storage.className }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: {storage: {{ quote .Values.storage.size }}}
