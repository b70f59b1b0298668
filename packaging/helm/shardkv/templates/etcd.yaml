{{- if not .Values.registry }}
{{- $name := printf "%s-etcd" .Release.Name }}
{{- $labels := include "shardkv.labels" (list . "etcd") }}
{{- $host := printf "$(POD).%s.%s" $name (include "shardkv.domain" .) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
---
# This etcd has no TLS, and holds the cluster's secret. Only the pods of this release may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector: {matchLabels: {{ $labels }}}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: shardkv, app.kubernetes.io/instance: {{ .Release.Name | quote }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ toJson (.Values.podAnnotations | default dict) }}
    spec:
      {{- include "shardkv.podSettings" . | nindent 6 }}
      {{- include "shardkv.spread" $labels | nindent 6 }}
      containers:
        - name: etcd
          image: {{ .Values.etcd.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          args:
            - etcd
            - --name=$(POD)
            - --data-dir=/data/etcd
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --advertise-client-urls=http://{{ $host }}:2379
            - --initial-advertise-peer-urls=http://{{ $host }}:2380
            - --initial-cluster={{ range until 3 }}{{ if . }},{{ end }}{{ $name }}-{{ . }}=http://{{ include "shardkv.etcdHost" (list $ .) }}:2380{{ end }}
            - --pre-vote
            - --heartbeat-interval=50
            - --election-timeout=500
            - --auto-compaction-retention=1h
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          readinessProbe:
            httpGet: {path: /health, port: client}
            timeoutSeconds: 5
          resources: {{ toJson .Values.etcd.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    {{- include "shardkv.claim" (list . .Values.etcd.storage) | nindent 4 }}
{{- end }}
