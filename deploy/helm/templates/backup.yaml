{{- if .Values.backup.enabled }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backups
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          {{- include "chronon.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "chronon.container" . | nindent 14 }}
              args:
                - |
                  cd /var/lib/backups
                  file=chronon-$(date -u +%Y%m%dT%H%M%SZ).backup
                  chronon cluster backup "$file"
                  chronon cluster backup --verify "$file"
                  ls chronon-*.backup | head -n -{{ .Values.backup.keep }} | xargs -r rm
              env:
                {{- include "chronon.clientEnv" . | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /var/lib/backups}
                - {name: secrets, mountPath: /run/chronon/secrets, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ .Release.Name }}-backups}
            {{- include "chronon.clientVolume" . | nindent 12 }}
{{- end }}
