# docs/operations/kubernetes.md describes the chart.

# Change this with `helm upgrade`, which moves the data off the pods that it removes. `kubectl scale` does not.
replicaCount: 3
# Build it from deploy/Dockerfile.
image: chronon:local
# A Secret with ca.pem, ca.key and admin.token. If this is empty, the chart creates one.
existingSecret: ""
# Further names for the certificates, such as that of a load balancer.
extraHosts: []
# Keys of `chronon serve`, as in `webhooks: [https://hooks.example.com/]`.
config: {}
kafka:
  enabled: true
storage:
  size: 20Gi
  className: ""
resources:
  requests: {cpu: "1", memory: 2Gi}
# False lets pods share a machine, which is only for trying the chart.
onePodPerMachine: true
backup:
  enabled: false
  schedule: "0 3 * * *"
  # The number of backups to keep.
  keep: 7
  size: 20Gi
  className: ""
