{{- /* This file creates no object. It rejects values for which the schema has no clear error message. */}}
{{- $v := .Values }}
{{- $settings := $v.settings | default dict }}

{{- if and $v.sasl.enabled (not $v.tls.enabled) }}
{{- fail "sasl.enabled needs tls.enabled, because the nodes authenticate to each other with their certificate" }}
{{- end }}

{{- if and $v.tls.issuerRef $v.tls.subject }}
{{- fail "remove tls.subject: with tls.issuerRef, the chart chooses the subject of the certificate" }}
{{- end }}

{{- if and (eq $v.external.type "LoadBalancer") (not (contains "{id}" $v.external.host)) }}
{{- fail "external.type=LoadBalancer needs a DNS name for each broker: set external.host=kafka-{id}.example.com" }}
{{- end }}

{{- if and $v.external.type $v.tls.issuerRef (not $v.external.host) }}
{{- fail "set external.host: the certificate must contain the name under which external clients reach the brokers" }}
{{- end }}

{{- if and $v.apply.registryLogin.user (not (and $v.sasl.enabled $v.apply.registryLogin.passwordEnv)) }}
{{- fail "apply.registryLogin.user needs sasl.enabled and apply.registryLogin.passwordEnv" }}
{{- end }}

{{- if and $v.sasl.enabled (hasKey $settings "super.users") }}
{{- fail "move super.users from settings to sasl.superUsers: the setting would take the nodes' own access away" }}
{{- end }}

{{- if and $v.external.sourceRanges (eq $v.external.type "NodePort") }}
{{- fail "remove external.sourceRanges: Kubernetes restricts the clients' addresses only for a LoadBalancer" }}
{{- end }}

{{- if and (or $v.store.secretName $v.store.restorePoint) (not $v.store.url) }}
{{- fail "store.secretName and store.restorePoint need store.url" }}
{{- end }}

{{- if and $v.serviceAccount.create $v.serviceAccountName }}
{{- fail "set either serviceAccount.create or serviceAccountName" }}
{{- end }}

{{- if and (or $v.serviceAccount.annotations $v.serviceAccount.labels) (not $v.serviceAccount.create) }}
{{- fail "serviceAccount.annotations and serviceAccount.labels need serviceAccount.create" }}
{{- end }}

{{- range $mirror := $v.mirrors }}{{ range $key, $_ := $mirror.source }}
{{- if regexMatch "(password|secret|jaas\\.config|keystore\\.key)$" $key }}
{{- fail (printf "move %s of the mirror %s to sourceSecret: source is stored in a ConfigMap" $key $mirror.name) }}
{{- end }}
{{- end }}{{ end }}

{{- range list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "log.dirs" "log.dir"
  "controller.quorum.voters" "controller.quorum.bootstrap.servers" "moldau.http.listener" "moldau.shutdown.wait.ms" }}
{{- if hasKey $settings . }}
{{- fail (printf "remove %s from settings, because the chart manages it" .) }}
{{- end }}
{{- end }}

{{- /* New separate controllers would form a second cluster. This check needs access to Kubernetes. */}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (include "moldau.name" .) }}
{{- $combined := contains "process.roles=broker,controller" (index .data "server.properties" | default "") }}
{{- if ne $combined (eq (int $v.controllers.replicaCount) 0) }}
{{- fail "controllers.replicaCount cannot change from 0 or to 0 after the installation: restore its previous value" }}
{{- end }}
{{- end }}
