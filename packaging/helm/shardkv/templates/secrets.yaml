{{- /*
The secrets that the chart generates. Each is a hook that is rendered only while it is missing. So Helm creates it once,
and no upgrade, rollback or uninstall touches it.
*/}}
{{- define "shardkv.secretHead" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  labels: {{ include "shardkv.labels" (list .root "secret") }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/resource-policy: keep
{{- end }}

{{- if and .Values.insecure (or .Values.tlsSecret .Values.tokensSecret) }}
{{- fail "insecure=true disables TLS and tokens: set insecure=false, or remove tlsSecret and tokensSecret" }}
{{- end }}
{{- if and .Values.etcd.tlsSecret (eq (include "shardkv.etcdTLS" .) "off") }}
{{- fail "insecure=true disables TLS for the chart's etcd: set insecure=false, or remove etcd.tlsSecret" }}
{{- end }}

{{- if include "shardkv.isSecure" . }}
{{- $release := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- /* New keys would lock out the clients of a cluster that runs, and its nodes too. */}}
{{- $isRunning := lookup "apps/v1" "StatefulSet" $namespace $release }}
{{- $advice := "see docs/guides/kubernetes.md#use-your-own-certificate-and-tokens, and docs/guides/upgrade.md" }}

{{- if .Values.tlsSecret }}
{{- with lookup "v1" "Secret" $namespace .Values.tlsSecret }}
{{- $data := .data | default dict }}
{{- if not (and (hasKey $data "tls.crt") (hasKey $data "tls.key") (hasKey $data "ca.crt")) }}
{{- fail (printf "the tlsSecret %s needs tls.crt, tls.key and ca.crt: %s" .metadata.name $advice) }}
{{- end }}
{{- end }}
{{- else }}
{{- $name := printf "%s-ca" $release }}
{{- $stored := (lookup "v1" "Secret" $namespace $name).data }}
{{- $ca := dict }}
{{- if $stored }}
{{- $ca = buildCustomCert (get $stored "tls.crt") (get $stored "tls.key") }}
{{- else if $isRunning }}
{{- fail (printf "the cluster runs without the secret %s, so set tlsSecret: %s" $name $advice) }}
{{- else }}
{{- $ca = genCAWithKey (printf "ShardKV CA %s" (randAlphaNum 8)) 3650 (genPrivateKey "ecdsa") }}
{{- include "shardkv.secretHead" (dict "root" . "name" $name) }}
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
{{- end }}

{{- /* The certificate names spare nodes, so that it rarely changes with their number. */}}
{{- $service := printf "%s-client" $release }}
{{- $domain := include "shardkv.domain" . }}
{{- $hosts := list $service (printf "%s.%s" $service $namespace) (printf "%s.%s.svc" $service $namespace) }}
{{- $hosts = concat $hosts (list (printf "%s.%s" $service $domain) (printf "*.%s.%s" $release $domain)) }}
{{- range until (int (max 32 .Values.nodes)) }}
{{- $hosts = append $hosts (printf "%s-%d" $release .) }}
{{- end }}
{{- $issued := append $hosts $ca.Cert | join "," | sha256sum }}
{{- $name = include "shardkv.tlsSecret" . }}
{{- if ne $issued (dig "metadata" "annotations" "shardkv/issued-for" "" (lookup "v1" "Secret" $namespace $name)) }}
{{- $certificate := genSignedCertWithKey $service nil $hosts 3650 $ca (genPrivateKey "ecdsa") }}
{{- include "shardkv.secretHead" (dict "root" . "name" $name) }}
    # The certificate is issued again when its names or its CA change.
    shardkv/issued-for: {{ quote $issued }}
type: kubernetes.io/tls
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}

{{- $name := include "shardkv.tokensSecret" . }}
{{- if not (or .Values.tokensSecret (lookup "v1" "Secret" $namespace $name)) }}
{{- if $isRunning }}
{{- fail (printf "the cluster runs without the secret %s, so set tokensSecret: %s" $name $advice) }}
{{- end }}
{{- include "shardkv.secretHead" (dict "root" . "name" $name) }}
data:
  {{- $list := "" }}
  {{- range $holder, $permissions := dict "admin" "read,write,administer" "app" "read,write" "backup" "backup" }}
  {{- $token := printf "shardkv_%s" (randAlphaNum 64 | sha256sum) }}
  {{- $list = printf "%s%s %s %s\n" $list $holder $permissions (sha256sum $token) }}
  {{ $holder }}.token: {{ b64enc $token }}
  {{- end }}
  tokens: {{ b64enc $list }}
{{- end }}
{{- end }}

{{- /* etcd admits every certificate of its CA, so it gets a CA of its own, whose key is not kept. */}}
{{- $name := include "shardkv.etcdSecret" . }}
{{- if and (ne (include "shardkv.etcdTLS" .) "off") (not .Values.etcd.tlsSecret) (not (lookup "v1" "Secret" .Release.Namespace $name)) }}
{{- $advice := "set etcd.tlsSecret: see docs/guides/kubernetes.md#use-your-own-certificate-and-tokens" }}
{{- $members := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-etcd" .Release.Name) }}
{{- if ne (dig "metadata" "annotations" "shardkv/tls" "off" $members) "off" }}
{{- fail (printf "etcd runs without the secret %s, so restore it, or %s" $name $advice) }}
{{- end }}
{{- if and .Values.tlsSecret .Values.tokensSecret (not (lookup "v1" "Secret" .Release.Namespace .Values.tokensSecret)) }}
{{- fail (printf "Helm cannot read the secret %s, and would give etcd new keys each time, so %s" .Values.tokensSecret $advice) }}
{{- end }}
{{- $hosts := list }}
{{- range until 3 }}
{{- $hosts = append $hosts (include "shardkv.etcdHost" (list $ .)) }}
{{- end }}
{{- $ca := genCAWithKey (printf "ShardKV etcd CA %s" (randAlphaNum 8)) 3650 (genPrivateKey "ecdsa") }}
{{- $certificate := genSignedCertWithKey "etcd" nil $hosts 3650 $ca (genPrivateKey "ecdsa") }}
{{- include "shardkv.secretHead" (dict "root" . "name" $name) }}
type: kubernetes.io/tls
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
