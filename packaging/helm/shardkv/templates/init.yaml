{{- /* No hook: with --wait, a hook would wait for the nodes, which wait for it. */}}
{{- if .Release.IsInstall }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-init
spec:
  # etcd may need minutes for its volumes.
  backoffLimit: 100
  template:
    metadata:
      labels: {{ include "shardkv.labels" (list . "init") }}
    spec:
      {{- include "shardkv.podSettings" . | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: init
          image: {{ .Values.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          args:
            - init
            - --registry={{ include "shardkv.registry" . }}
            - --nodes={{ .Values.nodes }}
            - --replicas={{ .Values.replicas }}
            - --shards={{ .Values.shards }}
{{- end }}
