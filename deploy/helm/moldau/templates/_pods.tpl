{{/* moldau.podSpec returns the fields that the pods of the nodes and of the Jobs have in common. */}}
{{- define "moldau.podSpec" -}}
automountServiceAccountToken: false
{{- /* A Service called "kafka" would otherwise add variables that start with KAFKA_, which are read as settings. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "moldau.container" -}}
name: moldau
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/*
moldau.job takes a list of the root context and a dictionary with the keys name, hooks, retries and script, and
optionally env, configMap and secrets. It returns a Job that runs the script, with the moldau command configured for the
cluster. The Job does not mount the nodes' ConfigMap, because a hook may run before that exists.

In a Helm upgrade the name is fixed, so that Helm deletes the Job that an earlier, failed upgrade has left. Otherwise
the name ends with a hash of the pod template, because 'kubectl apply' cannot change the template of an existing Job.
*/}}
{{- define "moldau.job" -}}
{{- $root := index . 0 }}{{ $job := index . 1 -}}
{{- $template := include "moldau.jobTemplate" . -}}
{{- $name := printf "%s-%s" (include "moldau.name" $root) $job.name -}}
{{- if not $root.Release.IsUpgrade }}{{ $name = printf "%s-%s" $name (sha256sum $template | trunc 6) }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "moldau.metadata" (list $root $name) | nindent 2 }}
    app.kubernetes.io/component: {{ $job.name }}
  annotations:
    helm.sh/hook: {{ $job.hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: {{ $job.retries }}
  ttlSecondsAfterFinished: 3600
  template:
    {{- $template | nindent 4 }}
{{- end }}

{{- define "moldau.jobTemplate" -}}
{{- $root := index . 0 }}{{ $job := index . 1 }}{{ $v := $root.Values -}}
{{- $labels := include "moldau.selector" $root | fromYaml | merge (dict "app.kubernetes.io/component" $job.name) -}}
metadata:
  labels: {{ merge $labels ($v.podLabels | default dict) | toJson }}
  annotations: {{ toJson $v.podAnnotations }}
spec:
  {{- include "moldau.podSpec" $root | nindent 2 }}
  restartPolicy: Never
  nodeSelector: {{ toJson $v.nodeSelector }}
  tolerations: {{ toJson $v.tolerations }}
  containers:
    - {{ include "moldau.container" $root | indent 6 | trim }}
      command:
        - bash
        - -euc
        - |
          echo "$CLIENT_PROPERTIES" >"$MOLDAU_CONFIG"
          {{- $job.script | nindent 10 }}
      env:
        - name: MOLDAU_CONFIG
          value: /tmp/client.properties
        - name: CLIENT_PROPERTIES
          value: {{ include "moldau.clientProperties" $root | quote }}
        {{- with $job.env }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with $job.secrets }}
      envFrom:
        {{- range . }}
        - secretRef:
            name: {{ quote . }}
        {{- end }}
      {{- end }}
      resources:
        requests: {cpu: 10m, memory: 64Mi}
        limits: {memory: 512Mi}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
        {{- if $job.configMap }}
        - {name: files, mountPath: /mnt/shared/config, readOnly: true}
        {{- end }}
        {{- if $v.tls.enabled }}
        - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- with $job.configMap }}
    - {name: files, configMap: {name: {{ . }}}}
    {{- end }}
    {{- if $v.tls.enabled }}
    - {name: tls, secret: {secretName: {{ include "moldau.tlsSecret" $root | quote }}, optional: true}}
    {{- end }}
{{- end }}
