{{/* The labels of a part's pods. Takes the root and the part's name. */}}
{{- define "shardkv.labels" -}}
{app.kubernetes.io/name: shardkv, app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}, app.kubernetes.io/component: {{ last . }}}
{{- end }}

{{- define "shardkv.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The host name of an etcd member. Takes the root and the member's number. */}}
{{- define "shardkv.etcdHost" -}}
{{- $name := printf "%s-etcd" (first .).Release.Name -}}
{{ $name }}-{{ last . }}.{{ $name }}.{{ include "shardkv.domain" (first .) }}
{{- end }}

{{- define "shardkv.registry" -}}
{{- if .Values.registry -}}
{{ .Values.registry }}
{{- else -}}
etcd://{{ range until 3 }}{{ if . }},{{ end }}{{ include "shardkv.etcdHost" (list $ .) }}:2379{{ end }}
{{- end }}
{{- end }}

{{/* Is empty if the cluster has neither TLS nor tokens. */}}
{{- define "shardkv.isSecure" -}}
{{ if or .Values.tlsSecret (not .Values.insecure) }}true{{ end }}
{{- end }}

{{- define "shardkv.tlsSecret" -}}
{{ .Values.tlsSecret | default (printf "%s-certificate" .Release.Name) }}
{{- end }}

{{- define "shardkv.tokensSecret" -}}
{{ .Values.tokensSecret | default (printf "%s-tokens" .Release.Name) }}
{{- end }}

{{- define "shardkv.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $name := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "shardkv.containerSecurity" -}}
{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/*
Puts a part's pods in different zones and on different hosts, where there are enough. Takes its labels. As a second
spread constraint, the hosts would not count in a cluster without zone labels.
*/}}
{{- define "shardkv.spread" -}}
topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {{ . }}}}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ . }}}}}
{{- end }}

{{/* Takes the root and the size. */}}
{{- define "shardkv.claim" -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    resources: {requests: {storage: {{ last . | quote }}}}
    {{- with (first .).Values.storageClass }}
    storageClassName: {{ . | quote }}
    {{- end }}
{{- end }}
