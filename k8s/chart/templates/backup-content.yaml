{{- $backup := .Values.backup.content }}
{{- if $backup.enabled }}
{{ include "dfs.backupCronJob" (list . "content") }}
          containers:
            - name: dfsctl
              {{- include "dfs.clientContainer" (list . .Values.backup.resources) | nindent 14 }}
              args:
                - cluster
                - backup
                - --content
                - {{ required "backup.content.enabled needs backup.content.target, such as s3://backups/dfs" $backup.target | quote }}
                - --every={{ $backup.every }}
                {{- with $backup.endpoint }}
                - {{ print "--s3-endpoint=" . | quote }}
                {{- end }}
                {{- with int $backup.keepLast }}
                - --keep-last={{ . }}
                {{- end }}
                {{- if $backup.caSecret }}
                - --s3-ca=/etc/dfs-s3/ca.pem
                {{- end }}
              envFrom:
                - secretRef:
                    name: {{ required "backup.content.enabled needs backup.content.credentialsSecret, a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY" $backup.credentialsSecret | quote }}
              volumeMounts:
                - { name: config, mountPath: /etc/dfs, readOnly: true }
                {{- if $backup.caSecret }}
                - { name: s3-ca, mountPath: /etc/dfs-s3, readOnly: true }
                {{- end }}
          volumes:
            {{- include "dfs.clientVolume" . | nindent 12 }}
            {{- with $backup.caSecret }}
            - { name: s3-ca, secret: { secretName: {{ quote . }}, defaultMode: 256 } }
            {{- end }}
{{- end }}
