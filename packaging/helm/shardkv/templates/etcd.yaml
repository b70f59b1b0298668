{{- if not .Values.registry }}
{{- /* Kubernetes accepts a StatefulSet with a longer name, but can then create none of its pods. */}}
{{- if gt (len .Release.Name) 47 }}
{{- fail "the release's name may have at most 47 characters" }}
{{- end }}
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
# The nodes' admin ports. As an argument, this list would restart etcd whenever the number of nodes changes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
data:
  nodes: |
    {{- range until (int .Values.nodes) }}
    {{ $.Release.Name }}-{{ . }}.{{ $.Release.Name }}.{{ include "shardkv.domain" $ }}:9100
    {{- end }}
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
      # Enough to hand the leadership over. A member that is still waiting to start ignores SIGTERM.
      terminationGracePeriodSeconds: 10
      # This decides whether the member restarts, joins as a new member, or founds etcd, and waits until it may. The
      # verdict lies on the volume, so a member whose volume is lost cannot start without a new one.
      initContainers:
        - name: prepare
          image: {{ .Values.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          args:
            - registry
            - prepare-etcd
            - /data/etcd.yaml
            - --registry={{ include "shardkv.registry" . }}
            - --nodes-file=/cluster/nodes
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_NAME, value: $(POD)}
            - {name: ETCD_DATA_DIR, value: /data/etcd}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://{{ $host }}:2379"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://{{ $host }}:2380"}
            - name: ETCD_INITIAL_CLUSTER
              value: {{ range until 3 }}{{ if . }},{{ end }}{{ $name }}-{{ . }}=http://{{ include "shardkv.etcdHost" (list $ .) }}:2380{{ end }}
            - {name: ETCD_PRE_VOTE, value: "true"}
            - {name: ETCD_HEARTBEAT_INTERVAL, value: "50"}
            - {name: ETCD_ELECTION_TIMEOUT, value: "500"}
            - {name: ETCD_AUTO_COMPACTION_RETENTION, value: 1h}
            # These two are defaults of etcd's options, but not of its configuration file.
            - {name: ETCD_AUTO_COMPACTION_MODE, value: periodic}
            - {name: ETCD_ENABLE_GRPC_GATEWAY, value: "true"}
          resources: {{ toJson .Values.etcd.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: cluster, mountPath: /cluster, readOnly: true}
      containers:
        - name: etcd
          image: {{ .Values.etcd.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          args: [etcd, --config-file=/data/etcd.yaml]
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          readinessProbe:
            httpGet: {path: /health, port: client}
            timeoutSeconds: 5
          resources: {{ toJson .Values.etcd.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - {name: cluster, configMap: {name: {{ $name }}}}
  volumeClaimTemplates:
    {{- include "shardkv.claim" (list . .Values.etcd.storage) | nindent 4 }}
{{- end }}
