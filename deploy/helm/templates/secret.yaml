{{- if not .Values.existingSecret }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (include "chronon.secret" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "chronon.secret" . }}
  # The volumes outlive the release, and belong to this authority.
  annotations: {helm.sh/resource-policy: keep}
# A tool that renders the chart without `lookup` then fails, and does not replace the keys.
immutable: true
{{- if $stored }}
data: {{ toJson $stored.data }}
{{- else }}
{{- /* The underscore makes Go encode the name in UTF-8, as the nodes do when they name their issuer. */}}
{{- $authority := genCAWithKey (printf "chronon_authority_%s" (randAlphaNum 16)) 3650 (genPrivateKey "ecdsa") }}
data:
  ca.pem: {{ b64enc $authority.Cert }}
  ca.key: {{ b64enc $authority.Key }}
  admin.token: {{ printf "chronon_%s" (randBytes 32 | sha256sum) | b64enc }}
{{- end }}
{{- end }}
