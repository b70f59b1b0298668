{{- if not .Values.registry }}
{{- /* Kubernetes accepts a StatefulSet with a longer name, but can then create none of its pods. */}}
{{- if gt (len .Release.Name) 47 }}
{{- fail "the release's name may have at most 47 characters" }}
{{- end }}
{{- $name := printf "%s-etcd" .Release.Name }}
{{- $labels := include "shardkv.labels" (list . "etcd") }}
{{- $host := printf "$(POD).%s.%s" $name (include "shardkv.domain" .) }}
{{- $tls := include "shardkv.etcdTLS" . }}
{{- /* The URLs have a %s for the host. The members use the last of those for peers. */}}
{{- $clientURLs := list }}
{{- $peerURLs := list }}
{{- if ne $tls "off" }}
{{- $clientURLs = append $clientURLs "https://%s:9379" }}
{{- $peerURLs = append $peerURLs "https://%s:9380" }}
{{- end }}
{{- if ne $tls "require" }}
{{- $clientURLs = append $clientURLs "http://%s:2379" }}
{{- $peerURLs = append $peerURLs "http://%s:2380" }}
{{- end }}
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
    - {name: client, port: {{ eq $tls "off" | ternary 2379 9379 }}}
    - {name: peer, port: {{ eq $tls "require" | ternary 9380 2380 }}}
---
# Only the pods of this release may reach etcd, where the network plugin enforces that.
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
  annotations: {shardkv/tls: {{ quote $tls }}}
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
            - {name: ETCD_LISTEN_CLIENT_URLS, value: {{ join "," $clientURLs | replace "%s" "0.0.0.0" | quote }}}
            - {name: ETCD_LISTEN_PEER_URLS, value: {{ join "," $peerURLs | replace "%s" "0.0.0.0" | quote }}}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: {{ join "," $clientURLs | replace "%s" $host | quote }}}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: {{ printf (last $peerURLs) $host | quote }}}
            - name: ETCD_INITIAL_CLUSTER
              value: {{ range until 3 }}{{ if . }},{{ end }}{{ $name }}-{{ . }}={{ printf (last $peerURLs) (include "shardkv.etcdHost" (list $ .)) }}{{ end }}
            {{- if ne $tls "off" }}
            {{- range list "ETCD" "ETCD_PEER" }}
            - {name: {{ . }}_CLIENT_CERT_AUTH, value: "true"}
            - {name: {{ . }}_TRUSTED_CA_FILE, value: /etcd-tls/ca.crt}
            - {name: {{ . }}_CERT_FILE, value: /etcd-tls/tls.crt}
            - {name: {{ . }}_KEY_FILE, value: /etcd-tls/tls.key}
            {{- end }}
            {{- end }}
            # The kubelet has no certificate. This port serves only /health and /metrics.
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:9381"}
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
            {{- if ne $tls "off" }}
            - {{ include "shardkv.etcdMount" . }}
            {{- end }}
      containers:
        - name: etcd
          image: {{ .Values.etcd.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          args: [etcd, --config-file=/data/etcd.yaml]
          ports:
            - {name: health, containerPort: 9381}
          readinessProbe:
            httpGet: {path: /health, port: health}
            timeoutSeconds: 5
          resources: {{ toJson .Values.etcd.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if ne $tls "off" }}
            - {{ include "shardkv.etcdMount" . }}
            {{- end }}
      volumes:
        - {name: cluster, configMap: {name: {{ $name }}}}
        {{- if ne $tls "off" }}
        - {{ include "shardkv.etcdVolume" . }}
        {{- end }}
  volumeClaimTemplates:
    {{- include "shardkv.claim" (list . .Values.etcd.storage) | nindent 4 }}
{{- end }}
