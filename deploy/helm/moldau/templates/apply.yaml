{{- define "moldau.applyScript" -}}
file=/mnt/shared/config/cluster.yaml
{{- /* The exit code 4 means that the health is unknown, as it is for a user who may not describe all topics. */}}
moldau cluster health --wait 10m || [ $? = 4 ]
{{- with .Values.apply.registryLogin }}{{ if .user }}
moldau apply -f $file --yes --only users,acls
echo 'basic.auth.user.info={{ .user }}:{{ printf "${env:%s}" .passwordEnv }}' >>"$MOLDAU_CONFIG"
echo 'connect.basic.auth.user.info={{ .user }}:{{ printf "${env:%s}" .passwordEnv }}' >>"$MOLDAU_CONFIG"
echo 'sql.basic.auth.user.info={{ .user }}:{{ printf "${env:%s}" .passwordEnv }}' >>"$MOLDAU_CONFIG"
{{- end }}{{ end }}
exec moldau apply -f $file --yes
{{- end }}

{{- /* Each mirror becomes a further document of the file. Its secrets reach the Job as environment variables. */}}
{{- $file := .Values.apply.file | default "" }}
{{- $env := list }}
{{- range $mirror := .Values.mirrors }}
{{- $secretEnv := dict }}
{{- range $property, $key := dig "sourceSecret" "keys" dict $mirror }}
{{- $variable := printf "MIRROR_SECRET_%d" (len $env) }}
{{- $_ := set $secretEnv $property $variable }}
{{- $reference := dict "secretKeyRef" (dict "name" $mirror.sourceSecret.name "key" $key) }}
{{- $env = append $env (dict "name" $variable "valueFrom" $reference) }}
{{- end }}
{{- $entry := set (omit $mirror "sourceSecret") "secretEnv" $secretEnv }}
{{- $file = printf "%s\n---\n%s\n" $file (dict "mirrors" (list $entry) | toYaml) }}
{{- end }}

{{- with $file }}
{{- /* The hash in the name of the ConfigMap makes a changed file start a new Job. */}}
{{- $name := printf "%s-apply-%s" (include "moldau.name" $) (sha256sum . | trunc 6) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "moldau.metadata" (list $ $name) | nindent 2 }}
data:
  cluster.yaml: {{ quote . }}
---
{{- $script := include "moldau.applyScript" $ }}
{{ include "moldau.job" (list $ (dict "name" "apply" "hooks" "post-install,post-upgrade" "retries" 4
  "script" $script "configMap" $name "env" $env "secrets" $.Values.apply.secrets)) }}
{{- end }}
