{{- $isSecure := include "shardkv.isSecure" . }}
{{- $hasEtcdTLS := ne (include "shardkv.etcdTLS" .) "off" }}
{{- $labels := include "shardkv.labels" (list . "node") }}
{{- /* An upgrade with --reuse-values lacks the values that an earlier chart did not have. */}}
{{- $wait := dig "stopWaitSeconds" 300 .Values.AsMap | int }}
{{- $drain := dig "drainSeconds" 60 .Values.AsMap | int }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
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
    - {name: redis-cluster, port: 6380}
---
# The address for applications. It leads only to nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-client
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - {name: native, port: 9000}
    - {name: grpc, port: 9101}
    - {name: redis, port: 6379}
    - {name: redis-cluster, port: 6380}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name | quote }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ $labels }}
spec:
  serviceName: {{ .Release.Name | quote }}
  replicas: {{ int .Values.nodes }}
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
      # This covers the wait for may-stop, the drain, and the final flush.
      terminationGracePeriodSeconds: {{ add $wait $drain 60 }}
      containers:
        - name: shardkv
          image: {{ .Values.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: SHARDKV_SERVER_ZONE, valueFrom: {fieldRef: {fieldPath: {{ .Values.zoneField | quote }}}}}
            - {name: SHARDKV_REDIS_CLUSTER_LISTEN, value: "0.0.0.0:6380"}
            {{- if $isSecure }}
            # Commands in this container present the node's certificate, which allows everything.
            - {name: SHARDKV_TLS_CA, value: /tls/ca.crt}
            - {name: SHARDKV_TLS_CERTIFICATE, value: /tls/tls.crt}
            - {name: SHARDKV_TLS_KEY, value: /tls/tls.key}
            - {name: SHARDKV_TLS_SERVER_NAME, value: $(POD)}
            {{- end }}
          args:
            - server
            - --node=$(POD)
            - --address=$(POD).{{ .Release.Name }}.{{ include "shardkv.domain" . }}:9000
            {{- include "shardkv.registryOptions" . | nindent 12 }}
            - --admin-listen=0.0.0.0:9100
            - --grpc-listen=0.0.0.0:9101
            - --redis-listen=0.0.0.0:6379
            - --drain-timeout={{ $drain }}s
            {{- if $isSecure }}
            - --listen=none
            - --tls-listen=0.0.0.0:9000
            - --tls-certificate=/tls/tls.crt
            - --tls-key=/tls/tls.key
            - --tls-ca=/tls/ca.crt
            - --tokens=/tokens/tokens
            {{- else }}
            - --listen=0.0.0.0:9000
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
            - {name: redis-cluster, containerPort: 6380}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              # It asks by the name of the Service. An uninstall deletes that first, so no pod then waits for the others.
              exec:
                command:
                  - shardkv
                  - node
                  - may-stop
                  - --wait={{ $wait }}s
                  - --url=shardkv://{{ .Release.Name }}.{{ include "shardkv.domain" . }}:9000
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            # shardkv restore needs temporary files for large quarantined copies.
            - {name: tmp, mountPath: /tmp}
            {{- if $isSecure }}
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: tokens, mountPath: /tokens, readOnly: true}
            {{- end }}
            {{- if $hasEtcdTLS }}
            - {{ include "shardkv.etcdMount" . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $hasEtcdTLS }}
        - {{ include "shardkv.etcdVolume" . }}
        {{- end }}
        {{- if $isSecure }}
        - {name: tls, secret: {secretName: {{ include "shardkv.tlsSecret" . | quote }}, defaultMode: 288}}
        - name: tokens
          secret:
            secretName: {{ include "shardkv.tokensSecret" . | quote }}
            defaultMode: 288
            items: [{key: tokens, path: tokens}]
        {{- end }}
  volumeClaimTemplates:
    {{- include "shardkv.claim" (list . .Values.storage) | nindent 4 }}
