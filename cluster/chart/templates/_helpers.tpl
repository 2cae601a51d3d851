{{- define "kvstore.labels" -}}
{app.kubernetes.io/name: kvstore, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* The domain under which each member has its name. */}}
{{- define "kvstore.domain" -}}
{{ .Release.Name }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* A string or an integer. Helm would print a million from a values file as 1e+06. */}}
{{- define "kvstore.plain" -}}
{{ toJson . | trimAll "\"" }}
{{- end }}
