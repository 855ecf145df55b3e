{{- $v := .Values }}
{{- range $pool := include "moldau.pools" . | fromYamlArray }}
{{- $selector := include "moldau.selector" $ | fromYaml | merge (dict "app.kubernetes.io/component" $pool.component) }}
{{- $properties := include "moldau.serverProperties" (list $ $pool) }}
{{- $scheme := $v.tls.enabled | ternary "HTTPS" "HTTP" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "moldau.metadata" (list $ $pool.name) | nindent 2 }}
data:
  server.properties: |
    {{- $properties | trim | nindent 4 }}
  client.properties: |
    {{- include "moldau.clientProperties" $ | nindent 4 }}
  layout: {{ include "moldau.layout" $ }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "moldau.metadata" (list $ $pool.service) | nindent 2 }}
spec:
  clusterIP: None
  # A node must be reachable before it is ready, so that it can catch up, and while it waits to stop.
  publishNotReadyAddresses: true
  selector: {{ toJson $selector }}
  # A service mesh applies its mutual TLS only to the listed ports, and needs to know their protocols.
  ports:
    - {name: http, port: 9080, appProtocol: {{ lower $scheme }}}
    {{- if $pool.isBroker }}
    - {name: clients, port: 9092, appProtocol: tcp}
    - {name: brokers, port: 9094, appProtocol: tcp}
    {{- end }}
    {{- if $pool.isController }}
    - {name: controller, port: 9093, appProtocol: tcp}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "moldau.metadata" (list $ $pool.name) | nindent 2 }}
spec:
  maxUnavailable: 1
  # A broken pod must not block the drain of its Kubernetes node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ toJson $selector }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "moldau.metadata" (list $ $pool.name) | nindent 2 }}
spec:
  replicas: {{ int $pool.values.replicaCount }}
  {{- with $pool.firstID }}
  ordinals:
    start: {{ int . }}
  {{- end }}
  serviceName: {{ $pool.service }}
  # No node becomes ready without a majority of the controllers, so the pods must start together. Updates still
  # replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (dict) $selector ($v.podLabels | default dict) | toJson }}
      {{- $checksum := dict "checksum/settings" (sha256sum $properties) }}
      annotations: {{ merge $checksum ($v.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "moldau.podSpec" $ | nindent 6 }}
      {{- if and $pool.isBroker $v.serviceAccount.create }}
      serviceAccountName: {{ include "moldau.name" $ }}
      {{- end }}
      # A node first waits until it is safe to stop. It then needs time to hand over its partitions and sync its logs.
      terminationGracePeriodSeconds: {{ add $v.restart.maxWaitSeconds 120 }}
      nodeSelector: {{ toJson $pool.values.nodeSelector }}
      tolerations: {{ toJson $pool.values.tolerations }}
      {{- $sameNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      affinity:
        podAntiAffinity:
          {{- if eq $v.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $sameNode }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $sameNode }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $selector }}
      containers:
        - {{ include "moldau.container" $ | indent 10 | trim }}
          command:
            - bash
            - -euc
            - |
              {{- include "moldau.startScript" (list $ $pool) | nindent 14 }}
          env:
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- if and $pool.isBroker $v.racks.enabled }}
            - name: KAFKA_BROKER_RACK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['{{ $v.racks.label }}']
            {{- end }}
            - name: HOST_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            - name: MOLDAU_CONFIG
              value: /mnt/shared/config/client.properties
            {{- with $v.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- if and $pool.isBroker $v.store.secretName }}
          envFrom:
            - secretRef:
                name: {{ quote $v.store.secretName }}
          {{- end }}
          ports:
            - {name: http, containerPort: 9080}
            {{- if $pool.isBroker }}
            - {name: clients, containerPort: 9092}
            - {name: brokers, containerPort: 9094}
            {{- end }}
            {{- if $pool.isController }}
            - {name: controller, containerPort: 9093}
            {{- end }}
          # /healthz passes while the node recovers its logs, so a long recovery needs no startup probe.
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # /readyz fails until a restarted node has caught up, which delays the restart of the next pod.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson $pool.values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: config, mountPath: /mnt/shared/config, readOnly: true}
            {{- if $v.tls.enabled }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- $connectSecrets := and $pool.isBroker $v.connect.enabled | ternary $v.connect.secrets list }}
            {{- range $i, $secret := $connectSecrets }}
            - {name: connect-{{ $i }}, mountPath: {{ print "/etc/kafka/connect/" $secret | quote }}, readOnly: true}
            {{- end }}
            {{- with $v.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: config, configMap: {name: {{ $pool.name }}}}
        {{- if $v.tls.enabled }}
        - {name: tls, secret: {secretName: {{ include "moldau.tlsSecret" $ | quote }}}}
        {{- end }}
        {{- range $i, $secret := $connectSecrets }}
        - {name: connect-{{ $i }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
        {{- with $v.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $pool.values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $pool.values.storage.size }}
{{- end }}
