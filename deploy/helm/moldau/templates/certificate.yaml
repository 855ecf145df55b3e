{{- if and .Values.tls.enabled .Values.tls.issuerRef }}
{{- $name := include "moldau.name" . }}
{{- $domain := include "moldau.domain" . }}
{{- $hosts := list "localhost" }}
{{- range include "moldau.pools" . | fromYamlArray }}
{{- $hosts = append $hosts (printf "*.%s.%s" .service $domain) }}
{{- end }}
{{- range list $name (printf "%s-http" $name) }}
{{- $namespaced := printf "%s.%s" . $.Release.Namespace }}
{{- $hosts = concat $hosts (list . $namespaced (printf "%s.svc" $namespaced) (printf "%s.%s" . $domain)) }}
{{- end }}
{{- if and .Values.external.type .Values.external.host }}
{{- range $id := until (int .Values.replicaCount) }}
{{- $hosts = append $hosts (replace "{id}" (toString $id) $.Values.external.host) }}
{{- end }}
{{- end }}
{{- $names := list }}{{ $addresses := list }}
{{- range concat $hosts (.Values.console.hosts | default list) | uniq }}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}
{{- else }}{{ $names = append $names . }}{{ end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "moldau.metadata" (list . $name) | nindent 2 }}
spec:
  secretName: {{ include "moldau.tlsSecret" . | quote }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: {{ $name }}
  dnsNames:
    {{- toYaml $names | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  # The nodes also use the certificate as clients of each other.
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
{{- end }}
