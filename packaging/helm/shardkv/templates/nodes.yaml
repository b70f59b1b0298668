{{- if not (or .Values.tlsSecret .Values.insecure) }}
{{- fail "set tlsSecret (docs/containers.md), or insecure=true if you trust the network" }}
{{- end }}
{{- $labels := include "shardkv.labels" (list . "node") }}
{{- /* An upgrade with --reuse-values lacks the values that an earlier chart did not have. */}}
{{- $wait := dig "stopWaitSeconds" 300 .Values.AsMap | int }}
{{- $drain := dig "drainSeconds" 60 .Values.AsMap | int }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  clusterIP: None
  # A node must be reached by the others before it can become ready.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: native, port: 9000}
    - {name: admin, port: 9100}
    - {name: grpc, port: 9101}
    - {name: redis, port: 6379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.nodes }}
  # After a stop of all nodes, each waits for the others.
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ toJson (.Values.podAnnotations | default dict) }}
    spec:
      {{- include "shardkv.podSettings" . | nindent 6 }}
      {{- include "shardkv.spread" $labels | nindent 6 }}
      # This covers the wait for /may-stop, the drain, and the final flush.
      terminationGracePeriodSeconds: {{ add $wait $drain 60 }}
      containers:
        - name: shardkv
          image: {{ .Values.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: SHARDKV_SERVER_ZONE, valueFrom: {fieldRef: {fieldPath: {{ .Values.zoneField | quote }}}}}
          args:
            - server
            - --node=$(POD)
            - --address=$(POD).{{ .Release.Name }}.{{ include "shardkv.domain" . }}:9000
            - --registry={{ include "shardkv.registry" . }}
            - --admin-listen=0.0.0.0:9100
            - --grpc-listen=0.0.0.0:9101
            - --redis-listen=0.0.0.0:6379
            - --drain-timeout={{ $drain }}s
            {{- if .Values.tlsSecret }}
            - --tls-certificate=/tls/$(POD).pem
            - --tls-key=/tls/$(POD).key
            - --tls-ca=/tls/ca.pem
            - --tokens=/tls/tokens
            {{- else }}
            - --insecure
            {{- end }}
            {{- range .Values.options }}
            - {{ . | quote }}
            {{- end }}
          ports:
            - {name: native, containerPort: 9000}
            - {name: admin, containerPort: 9100}
            - {name: grpc, containerPort: 9101}
            - {name: redis, containerPort: 6379}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              httpGet: {path: "/may-stop?wait={{ $wait }}", port: admin}
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - {name: tls, secret: {secretName: {{ .Values.tlsSecret | quote }}, defaultMode: 288}}
            {{- end }}
  volumeClaimTemplates:
    {{- include "shardkv.claim" (list . .Values.storage) | nindent 4 }}
