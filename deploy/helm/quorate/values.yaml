# Do not install this chart in the cluster that Quorate protects. docs/reference/container.md has the steps.

# No image is published. Build deploy/container/Dockerfile, and push it to a registry of your own.
image:
  repository: quorate
  tag: ""  # empty: appVersion of Chart.yaml
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The text of quorate.yaml: --set-file inventory=quorate.yaml. Its `state_dir` must be below /var/lib/quorate.
# Leave it empty if one of `existingSecrets` has the key quorate.yaml.
inventory: ""

# Files that the inventory names, as NAME: TEXT. Each becomes /etc/quorate/NAME.
# Helm keeps values in the history of the release, so prefer `existingSecrets` for private keys.
files: {}

# Names of Secrets in this namespace. Each of their keys becomes the file /etc/quorate/KEY.
# A key may occur only once in all of them.
existingSecrets: []

# Variables for `env:NAME` in the inventory and for credentials of S3, as in a container's specification.
env: []
envFrom: []

# The volume at /var/lib/quorate: the records, the signing key and the database of Temporal.
persistence:
  size: 10Gi
  storageClass: ""  # empty: the default of the cluster
  existingClaim: ""

# The Service leads to this port. The inventory must have the same one: metrics: {listen: "0.0.0.0:9642"}
metrics:
  port: 9642

# With a port, the Service also leads to the console. The inventory must have the same one in `console.listen`.
# `kubectl port-forward` needs no port here.
console: {}
#  port: 9643

# The pod gets no token for the API of the cluster in which it runs. Annotations can give it a role in a cloud.
serviceAccount:
  annotations: {}

# There is no limit by default: a restore must not be killed for its memory.
resources:
  requests: {cpu: 100m, memory: 512Mi}

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}

# For example, a volume for a store that is a directory.
extraVolumes: []
extraVolumeMounts: []
