{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "moldau.metadata" (list . (include "moldau.name" .)) | nindent 2 }}
    {{- with .Values.serviceAccount.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
# The brokers do not use the Kubernetes API. A cloud's webhook mounts a token of its own.
automountServiceAccountToken: false
{{- end }}
