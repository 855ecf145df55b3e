{{- $name := include "moldau.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "moldau.metadata" (list . $name) | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "moldau.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: {{ $monitoring.interval }}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ include "moldau.domain" . }}
        ca:
          secret: {name: {{ include "moldau.tlsSecret" . | quote }}, key: ca.crt}
      {{- end }}
      relabelings:
        # The alert rules select this job.
        - {action: replace, targetLabel: job, replacement: moldau}
        # The IP address of a pod changes with each restart.
        - action: replace
          sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name]
          separator: /
          targetLabel: instance
{{- end }}

{{- with $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "moldau.metadata" (list $ $name) | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- . | trim | nindent 2 }}
{{- end }}

{{- with $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "moldau.metadata" (list $ (printf "%s-dashboard" $name)) | nindent 2 }}
    grafana_dashboard: "1"
data:
  moldau.json: {{ quote . }}
{{- end }}
