{{/*
moldau.name is the prefix of the names of all objects. Unlike the name of a release, the name of a Service must start
with a letter and contain no dot. A long name is shortened to leave room for the longest suffix, and ends with a hash to
stay unique.
*/}}
{{- define "moldau.name" -}}
{{- $name := replace "." "-" .Release.Name -}}
{{- if regexMatch "^[0-9]" $name }}{{ $name = printf "moldau-%s" $name }}{{ end -}}
{{- if not (contains "moldau" $name) }}{{ $name = printf "%s-moldau" $name }}{{ end -}}
{{- if gt (len $name) 40 }}{{ $name = printf "%s-%s" (trunc 33 $name) (sha256sum $name | trunc 6) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "moldau.selector" -}}
app.kubernetes.io/name: moldau
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "moldau.labels" -}}
{{ include "moldau.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* moldau.metadata takes a list of the root context and the name of an object. */}}
{{- define "moldau.metadata" -}}
{{- $root := index . 0 -}}
name: {{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "moldau.labels" $root | nindent 2 }}
{{- end }}

{{- define "moldau.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "moldau.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "moldau.name" .)) }}
{{- end }}

{{/*
moldau.pools describes the groups of nodes: the brokers and, if there are any, the separate controllers. Each pool has
a StatefulSet, a headless Service, a ConfigMap and a PodDisruptionBudget. The ordinal of a pod is its node ID. The last
pool holds the controllers.
*/}}
{{- define "moldau.pools" -}}
{{- $name := include "moldau.name" . -}}
{{- $separate := gt (int .Values.controllers.replicaCount) 0 -}}
- component: broker
  name: {{ $name }}
  service: {{ $name }}-brokers
  isBroker: true
  isController: {{ not $separate }}
  firstID: 0
  values: {{ pick .Values "replicaCount" "storage" "resources" "nodeSelector" "tolerations" | toJson }}
{{- if $separate }}
- component: controller
  name: {{ $name }}-controller
  service: {{ $name }}-controllers
  isBroker: false
  isController: true
  firstID: 1000
  values: {{ toJson .Values.controllers }}
{{- end }}
{{- end }}

{{/* moldau.nodeIDs returns the range of node IDs of each pool, such as 0-2,1000-1002. */}}
{{- define "moldau.nodeIDs" -}}
{{- $ranges := list -}}
{{- range include "moldau.pools" . | fromYamlArray -}}
{{- $ranges = append $ranges (printf "%d-%d" (int .firstID) (add .firstID .values.replicaCount -1)) -}}
{{- end -}}
{{ join "," $ranges }}
{{- end }}

{{/* moldau.layout lists the values that an upgrade may change only if the decommission Job reaches the cluster. */}}
{{- define "moldau.layout" -}}
nodes={{ include "moldau.nodeIDs" . }} tls={{ .Values.tls.enabled }}
{{- end }}

{{/*
moldau.firstNodes takes a list of the root context, a pool and a port. It returns the addresses of the pool's first
three nodes. They do not change when a pool of three or more nodes is scaled, so scaling restarts no pod.
*/}}
{{- define "moldau.firstNodes" -}}
{{- $root := index . 0 }}{{ $pool := index . 1 }}{{ $port := index . 2 -}}
{{- $addresses := list -}}
{{- range until (min 3 $pool.values.replicaCount | int) -}}
{{- $host := printf "%s-%d.%s.%s" $pool.name (add $pool.firstID .) $pool.service (include "moldau.domain" $root) -}}
{{- $addresses = append $addresses (printf "%s:%d" $host $port) -}}
{{- end -}}
{{ join "," $addresses }}
{{- end }}

{{/* moldau.httpPorts maps the names of the enabled HTTP services to their ports. */}}
{{- define "moldau.httpPorts" -}}
{{- if .Values.console.enabled }}
console: 9080
{{- end }}
{{- if .Values.schemaRegistry.enabled }}
registry: 8081
{{- end }}
{{- if .Values.restProxy.enabled }}
rest: 8082
{{- end }}
{{- if .Values.connect.enabled }}
connect: 8083
{{- end }}
{{- if .Values.sql.enabled }}
sql: 8088
{{- end }}
{{- end }}
