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

{{/*
Whether etcd uses TLS: "off", "require", or "allow" while it also has ports without TLS. A running etcd needs two
upgrades to get from "off" to "require", because each rolling update must work with the pods of the one before.
*/}}
{{- define "shardkv.etcdTLS" -}}
{{- $members := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-etcd" .Release.Name) }}
{{- $now := dig "metadata" "annotations" "shardkv/tls" "off" $members }}
{{- $isRolling := false }}
{{- range $set := list $members (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) }}
{{- if or (ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set)) (ne (dig "status" "observedGeneration" 0 $set | int) (dig "metadata" "generation" 0 $set | int)) }}
{{- $isRolling = true }}
{{- end }}
{{- end }}
{{- if .Values.registry }}
{{- if .Values.etcd.tlsSecret }}require{{ else }}off{{ end }}
{{- else if and (eq $now "off") (not (include "shardkv.isSecure" .)) }}off
{{- else if or .Values.etcd.allowPlaintext (and $members (eq $now "off")) (and (eq $now "allow") $isRolling) }}allow
{{- else }}require
{{- end }}
{{- end }}

{{- define "shardkv.etcdSecret" -}}
{{ .Values.etcd.tlsSecret | default (printf "%s-etcd-certificate" .Release.Name) }}
{{- end }}

{{/* The entries of volumeMounts and of volumes for etcd's certificate. */}}
{{- define "shardkv.etcdMount" -}}
{name: etcd-tls, mountPath: /etcd-tls, readOnly: true}
{{- end }}

{{- define "shardkv.etcdVolume" -}}
{name: etcd-tls, secret: {secretName: {{ include "shardkv.etcdSecret" . | quote }}, defaultMode: 288}}
{{- end }}

{{- define "shardkv.registry" -}}
{{- if .Values.registry -}}
{{ .Values.registry }}
{{- else -}}
{{- $port := eq (include "shardkv.etcdTLS" .) "off" | ternary 2379 9379 -}}
etcd://{{ range until 3 }}{{ if . }},{{ end }}{{ include "shardkv.etcdHost" (list $ .) }}:{{ $port }}{{ end }}
{{- end }}
{{- end }}

{{/* The entries of args with which a command reaches the registry. */}}
{{- define "shardkv.registryOptions" -}}
- {{ include "shardkv.registry" . | printf "--registry=%s" | quote }}
{{- if ne (include "shardkv.etcdTLS" .) "off" }}
- --etcd-ca=/etcd-tls/ca.crt
- --etcd-certificate=/etcd-tls/tls.crt
- --etcd-key=/etcd-tls/tls.key
{{- end }}
{{- end }}

{{/* Is empty if the cluster has neither TLS nor tokens. */}}
{{- define "shardkv.isSecure" -}}
{{ if not .Values.insecure }}true{{ end }}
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
