{{- $name := include "moldau.name" . }}
{{- $brokers := include "moldau.selector" . | fromYaml | merge (dict "app.kubernetes.io/component" "broker") }}
# Clients bootstrap from this Service, and then connect to the individual brokers.
apiVersion: v1
kind: Service
metadata:
  {{- include "moldau.metadata" (list . $name) | nindent 2 }}
spec:
  selector: {{ toJson $brokers }}
  ports:
    - {name: kafka, port: 9092}

{{- with include "moldau.httpPorts" . | fromYaml }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "moldau.metadata" (list $ (printf "%s-http" $name)) | nindent 2 }}
spec:
  selector: {{ toJson $brokers }}
  # Console sessions and REST consumers are stored in the memory of one broker.
  sessionAffinity: ClientIP
  ports:
    {{- range $service, $port := . }}
    - {name: {{ $service }}, port: {{ $port }}}
    {{- end }}
{{- end }}

{{- $external := .Values.external }}
{{- if $external.type }}
{{- range $id := until (int .Values.replicaCount) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "moldau.metadata" (list $ (printf "%s-%d-external" $name $id)) | nindent 2 }}
  annotations: {{ toJson $external.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  # A broker serves its partitions while it is not ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  ports:
    - name: kafka
      port: 9092
      targetPort: 9095
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
