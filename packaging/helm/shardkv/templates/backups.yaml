{{- /* An upgrade with --reuse-values lacks the values that an earlier chart did not have. */}}
{{- $backups := .Values.backups | default dict }}
{{- if and $backups.schedule (not $backups.every) }}
{{- fail "backups are continuous now: replace backups.schedule with the full backup interval, as in backups.every=6h" }}
{{- end }}
{{- if $backups.every }}
{{- if and $backups.copy (not $backups.image) }}
{{- fail "backups.copy needs a backups.image with shardkv, a shell and your copy tool (docs/guides/kubernetes.md)" }}
{{- end }}
{{- $keep := dig "keep" 7 $backups | int }}
{{- $labels := include "shardkv.labels" (list . "backup") }}
{{- $name := .Release.Name }}
{{- $domain := include "shardkv.domain" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  labels: {{ $labels }}
  # The backups outlive the schedule and the release.
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: {{ $backups.storage | default "16Gi" | quote }}}}
  {{- with .Values.storageClass }}
  storageClassName: {{ . | quote }}
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
  labels: {{ $labels }}
spec:
  replicas: 1
  # Only one process can use the folder.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ toJson (.Values.podAnnotations | default dict) }}
    spec:
      {{- include "shardkv.podSettings" . | nindent 6 }}
      # A command that is the first process of its container ignores SIGTERM. An interruption does no harm.
      terminationGracePeriodSeconds: 1
      containers:
        - name: backup
          image: {{ $backups.image | default .Values.image | quote }}
          securityContext: {{ include "shardkv.containerSecurity" . }}
          args:
            - backup
            - /backups
            - --follow
            - --every={{ $backups.every }}
            - --keep={{ $keep }}
            - --give-up-after=15m
            - --url=shardkv://{{ range until (int .Values.nodes) }}{{ if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}.{{ $domain }}:9000{{ end }}
            {{- if include "shardkv.isSecure" . }}
            - --tls-ca=/tls/ca.crt
            - --token-file=/tls/backup.token
            {{- end }}
            {{- with $backups.copy }}
            {{- /* Kubernetes would expand $(NAME), and turns $$ into $. */}}
            - {{ printf "--copy=%s" . | replace "$" "$$" | quote }}
            {{- end }}
          {{- with $backups.secret }}
          envFrom: [{secretRef: {name: {{ . | quote }}}}]
          {{- end }}
          resources: {{ toJson ($backups.resources | default dict) }}
          volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: tmp, mountPath: /tmp}
            {{- if include "shardkv.isSecure" . }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        - {name: backups, persistentVolumeClaim: {claimName: {{ $name }}-backups}}
        - {name: tmp, emptyDir: {}}
        {{- if include "shardkv.isSecure" . }}
        - name: tls
          projected:
            defaultMode: 288
            sources:
              - secret:
                  name: {{ include "shardkv.tlsSecret" . | quote }}
                  items: [{key: ca.crt, path: ca.crt}]
              - secret:
                  name: {{ include "shardkv.tokensSecret" . | quote }}
                  items: [{key: backup.token, path: backup.token}]
        {{- end }}
{{- end }}
