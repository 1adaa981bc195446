{{- define "pod" }}
  selector: {matchLabels: {app: {{ .app }}}}
  template:
    metadata: {labels: {app: {{ .app }}}}
    spec:
      serviceAccountName: shop
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      containers: [{name: main, image: "{{ .image }}", env: [{name: MODE, value: good}]}]
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: shop}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ .Release.Namespace }}}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: limits}
spec: {hard: {services: "1"}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web, labels: {tier: web}}
data: {colour: {{ .Values.colour }}, size: large}
---
apiVersion: v1
kind: Secret
metadata: {name: web, labels: {tier: web}}
stringData: {token: token-of-the-shop}
---
apiVersion: v1
kind: Service
metadata: {name: web, labels: {tier: web}}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {tier: web}}
spec:
  strategy: {type: Recreate}
{{- template "pod" dict "app" "web" "image" .Values.image }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: cache}
spec:
{{- template "pod" dict "app" "cache" "image" .Values.image }}
---
apiVersion: {{ .Release.Namespace }}.example.com/v1
kind: Database
metadata: {name: orders}
spec: {restoreFrom: last-year}
