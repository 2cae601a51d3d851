{{- if not .Values.tls.secretName }}
{{- $name := .Release.Name }}
{{- $days := 3650 }}
{{- /* An upgrade keeps what exists: with a new CA, the members would refuse each other. */}}
{{- $secrets := dict }}
{{- range list "ca" "member" "client" }}
{{- $_ := set $secrets . (lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" $name .)).data }}
{{- end }}
{{- $ca := "" }}
{{- if $secrets.ca }}
{{- $ca = buildCustomCert (get $secrets.ca "tls.crt") (get $secrets.ca "tls.key") }}
{{- else if or $secrets.member $secrets.client }}
{{- fail (printf "the Secret %s-ca is gone: restore it, or delete %s-member and %s-client too" $name $name $name) }}
{{- else }}
{{- $ca = genCA (printf "%s-ca" $name) $days }}
{{- end }}
{{- $domain := include "kvstore.domain" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $domain (print "*." $domain) $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) "localhost" }}
{{- $new := dict "ca" $ca "member" (genSignedCert "member" (list "127.0.0.1") $hosts $days $ca) "client" (genSignedCert "client" nil nil $days $ca) }}
{{- range $role, $pair := $new }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ $role }}
  labels: {{ include "kvstore.labels" $ }}
type: kubernetes.io/tls
data: {{ get $secrets $role | default (dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key)) | toJson }}
{{- end }}
{{- end }}
