{{- /*
No hook: with --wait, a hook would wait for the nodes, which wait for it. A Job cannot change, so its name follows from
its contents. In a cluster that exists, it changes nothing.
*/}}
{{- define "shardkv.init" -}}
# Keep retrying, because provisioning etcd's volumes may take minutes.
backoffLimit: 100
template:
  metadata:
    labels: {{ include "shardkv.labels" (list . "init") }}
    annotations: {{ toJson (.Values.podAnnotations | default dict) }}
  spec:
    {{- include "shardkv.podSettings" . | nindent 4 }}
    restartPolicy: OnFailure
    # A command that is the first process of its container ignores SIGTERM. An interruption does no harm.
    terminationGracePeriodSeconds: 1
    containers:
      - name: init
        image: {{ .Values.image | quote }}
        securityContext: {{ include "shardkv.containerSecurity" . }}
        args:
          - init
          {{- include "shardkv.registryOptions" . | nindent 10 }}
          - --nodes={{ int .Values.nodes }}
          - --replicas={{ int .Values.replicas }}
          - --shards={{ int .Values.shards }}
    {{- if ne (include "shardkv.etcdTLS" .) "off" }}
        volumeMounts: [{{ include "shardkv.etcdMount" . }}]
    volumes: [{{ include "shardkv.etcdVolume" . }}]
    {{- end }}
{{- end }}
{{- if lt (int .Values.nodes) (int .Values.replicas) }}
{{- fail (printf "replicas=%v needs as many nodes: raise nodes, or set replicas=%v" .Values.replicas .Values.nodes) }}
{{- end }}
{{- $spec := include "shardkv.init" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-init-{{ sha256sum $spec | trunc 6 }}
spec: {{- $spec | nindent 2 }}
