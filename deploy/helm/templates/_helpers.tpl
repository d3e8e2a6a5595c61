{{/* The labels of the nodes' pods. The pods of jobs lack them, so that no service leads there. */}}
{{- define "chronon.selector" -}}
{app.kubernetes.io/name: chronon, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "chronon.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Only the first three pods, so that scaling a larger cluster restarts none. */}}
{{- define "chronon.seeds" -}}
{{- range $ordinal := until (int (min 3 .Values.replicaCount)) -}}
{{ if $ordinal }},{{ end }}{{ $.Release.Name }}-{{ $ordinal }}.{{ include "chronon.domain" $ }}:9100
{{- end -}}
{{- end }}

{{- define "chronon.secret" -}}
{{ .Values.existingSecret | default (printf "%s-secrets" .Release.Name) }}
{{- end }}

{{/* JSON's strings, numbers, booleans and lists are TOML too. */}}
{{- define "chronon.config" -}}
{{- range $key, $value := .Values.config }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{- define "chronon.pod" -}}
automountServiceAccountToken: false
# Service links would add variables that start with CHRONON_.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "chronon.container" -}}
image: {{ quote .Values.image }}
command: [sh, -euc]
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The variables and the volume with which a job reaches the cluster. */}}
{{- define "chronon.clientEnv" -}}
- {name: CHRONON_SERVER, value: "{{ .Release.Name }}.{{ .Release.Namespace }}.svc:9000"}
- {name: CHRONON_NODES, value: "{{ .Release.Name }}.{{ .Release.Namespace }}.svc:9100"}
- {name: CHRONON_TLS_CA, value: /run/chronon/secrets/ca.pem}
- {name: CHRONON_TOKEN_FILE, value: /run/chronon/secrets/admin.token}
{{- end }}

{{- define "chronon.clientVolume" -}}
- name: secrets
  secret:
    secretName: {{ include "chronon.secret" . }}
    defaultMode: 0440
    items: [{key: ca.pem, path: ca.pem}, {key: admin.token, path: admin.token}]
{{- end }}
