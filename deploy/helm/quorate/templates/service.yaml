apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The metrics matter most when the daemon is not well.
  publishNotReadyAddresses: true
  selector:
    {{- include "quorate.selectorLabels" . | nindent 4 }}
  ports:
    - name: metrics
      port: {{ .Values.metrics.port }}
      targetPort: metrics
    {{- with (.Values.console).port }}
    - {name: console, port: {{ . }}, appProtocol: https}
    {{- end }}
