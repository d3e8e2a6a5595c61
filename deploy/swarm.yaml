# Runs a simulator swarm on Kubernetes: an indexed job with one shard per pod, and a second job that merges the results.
#
#   kubectl apply -f deploy/swarm.yaml
#   kubectl wait --for=condition=complete --timeout=2h job/chronon-swarm
#   kubectl patch job/chronon-swarm-merge -p '{"spec":{"suspend":false}}'
#   kubectl logs -f job/chronon-swarm-merge
#
# Build the image from deploy/Dockerfile. Load it into the nodes, or push it to a registry and change `image` below.
# Seeds are sharded by their number modulo the number of pods. A restarted pod resumes where it stopped.
# The pods run as the user `chronon` (999). A volume that ignores fsGroup, such as NFS, must let it write.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: chronon-swarm
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: chronon-swarm
spec:
  completionMode: Indexed
  completions: 16
  parallelism: 16
  backoffLimitPerIndex: 3
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999}
      containers:
        - name: swarm
          image: chronon:local
          command: [sh, -c]
          # Verdicts (10 to 15) are results, which the merge job evaluates. Any other failure, such as a kill
          # (137), leaves seeds undone: the pod fails, and the next one of its index resumes.
          args:
            - |
              status=0
              chronon-sim swarm --start "$START" --seeds "$SEEDS" --shard "$((JOB_COMPLETION_INDEX + 1))/16" \
                --out "/results/$JOB_COMPLETION_INDEX" --resume || status=$?
              case "$status" in 0 | 1[0-5]) ;; *) exit "$status" ;; esac
          env:
            - {name: START, value: "1"}
            - {name: SEEDS, value: "1000000"}
          resources:
            requests: {cpu: "2", memory: 1Gi}
          volumeMounts:
            - {name: results, mountPath: /results}
      volumes:
        - name: results
          persistentVolumeClaim: {claimName: chronon-swarm}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: chronon-swarm-merge
spec:
  suspend: true
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999}
      containers:
        - name: merge
          image: chronon:local
          command: [sh, -c, "chronon-sim merge /results/[0-9]*"]
          volumeMounts:
            - {name: results, mountPath: /results}
      volumes:
        - name: results
          persistentVolumeClaim: {claimName: chronon-swarm}
