# Moves the data off the pods that an upgrade is about to remove. If that fails, so does the upgrade.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-shrink
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    spec:
      {{- include "chronon.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "chronon.container" . | nindent 10 }}
          args:
            - |
              plan=$(chronon cluster plan)
              # A node's row starts with its id, and ends with the address of its pod.
              surplus=$(echo "$plan" |
                sed -nE 's/^([0-9]+) .* {{ .Release.Name }}-([0-9]+)\.{{ include "chronon.domain" . }}:9200 *$/\1 \2/p' |
                awk '$2 >= {{ .Values.replicaCount }} { print $1 }')
              replicas=$(echo "$plan" | sed -nE '1s/.* ([0-9]+) replica.*/\1/p')
              if [ -n "$surplus" ] && [ "$replicas" -gt {{ .Values.replicaCount }} ]; then
                echo "$replicas replicas need as many pods; lower them with: chronon cluster placement --replicas N" >&2
                exit 1
              fi
              # All are marked first, so that no replica moves twice.
              for node in $surplus; do chronon cluster drain "$node" --no-wait; done
              for node in $surplus; do chronon cluster decommission "$node"; done
          env:
            {{- include "chronon.clientEnv" . | nindent 12 }}
          volumeMounts:
            - {name: secrets, mountPath: /run/chronon/secrets, readOnly: true}
      volumes:
        {{- include "chronon.clientVolume" . | nindent 8 }}
