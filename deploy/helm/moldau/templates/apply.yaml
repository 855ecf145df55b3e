{{- with .Values.apply.file }}
{{- /* The hash in the name of the ConfigMap makes a changed file start a new Job. */}}
{{- $name := printf "%s-apply-%s" (include "moldau.name" $) (sha256sum . | trunc 6) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "moldau.metadata" (list $ $name) | nindent 2 }}
data:
  cluster.yaml: {{ quote . }}
---
{{- $script := "moldau cluster health --wait 10m\nexec moldau apply -f /mnt/shared/config/cluster.yaml --yes" }}
{{ include "moldau.job" (list $ (dict "name" "apply" "hooks" "post-install,post-upgrade" "script" $script
  "configMap" $name "secrets" $.Values.apply.secrets)) }}
{{- end }}
