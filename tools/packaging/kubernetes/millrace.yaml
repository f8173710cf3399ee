# A cluster of three nodes. Build the image from ../container/Dockerfile, push it to your registry, and put its name below, twice. Then:
#
#   millrace cluster secret cluster.secret
#   kubectl create secret generic millrace --from-file=cluster-secret=cluster.secret --from-literal=admin-password=…
#   kubectl apply -f millrace.yaml
#   kubectl exec millrace-0 -- millrace cluster status
#
# Clients connect to the service millrace, as the user admin.
apiVersion: v1
kind: Service
metadata:
  name: millrace
spec:
  selector: {app.kubernetes.io/name: millrace}
  ports:
    - {name: amqp, port: 5672, targetPort: amqp}
    - {name: mqtt, port: 1883, targetPort: mqtt}
    - {name: http, port: 15672, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: millrace-peers
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: millrace}
  ports:
    - {name: cluster, port: 5680, targetPort: cluster}
    - {name: metrics, port: 15692, targetPort: metrics}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: millrace
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: millrace}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: millrace
spec:
  # Each replica needs an entry in --cluster-peers. To add nodes, change both together.
  replicas: 3
  serviceName: millrace-peers
  # In order, the first pod would wait for the others forever. In parallel, a rollout deletes a pod even while another is down, and the
  # disruption budget does not apply. So the preStop hook guards the majority.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: millrace}
  template:
    metadata:
      labels: {app.kubernetes.io/name: millrace}
    spec:
      affinity:
        # For a trial on fewer than three machines, delete this.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: millrace}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: millrace}
      automountServiceAccountToken: false
      # Variables such as MILLRACE_PORT would look like settings.
      enableServiceLinks: false
      # A week. It includes the preStop hook, which waits for a pod that is down.
      terminationGracePeriodSeconds: 604800
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # If all volumes are empty, the first pod restores the continuous backup, and the others copy from it.
        # Before the very first start with a backup, run 'millrace target init TARGET' once, from any machine that can write there.
        - name: restore
          image: millrace:0.3.0
          imagePullPolicy: IfNotPresent
          args:
            - sh
            - -c
            - test "$POD_NAME" != millrace-0 || exec restore-if-needed.sh millrace-1.millrace-peers millrace-2.millrace-peers
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          envFrom:
            - secretRef: {name: millrace-backup, optional: true}
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # Also mount the backup's key and CA here, if it has any.
          volumeMounts:
            - {name: data, mountPath: /var/lib/millrace}
            - {name: tmp, mountPath: /tmp}
            # - {name: backup, mountPath: /var/lib/millrace-backup}
      containers:
        - name: millrace
          image: millrace:0.3.0
          imagePullPolicy: IfNotPresent
          args:
            - serve
            # The node name must be an entry's host or its NAME=. A pod's name is not its DNS name, so the entries have both.
            - --node-name=$(POD_NAME)
            - --cluster-peers=millrace-0=millrace-0.millrace-peers:5680,millrace-1=millrace-1.millrace-peers:5680,millrace-2=millrace-2.millrace-peers:5680
            - --cluster-listen=0.0.0.0:5680
            - --cluster-secret-file=/etc/millrace/secret/cluster-secret
            - --mqtt=0.0.0.0:1883
            - --default-user=admin
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: MILLRACE_DEFAULT_PASS
              valueFrom:
                secretKeyRef: {name: millrace, key: admin-password}
          # For a continuous backup, put MILLRACE_BACKUP_TO and the AWS_* variables in this secret.
          envFrom:
            - secretRef: {name: millrace-backup, optional: true}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: mqtt, containerPort: 1883}
            - {name: http, containerPort: 15672}
            - {name: metrics, containerPort: 15692}
            - {name: cluster, containerPort: 5680}
          # A deleted pod keeps running while the majority needs it. One that is not ready has no majority to keep, and stops at once.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    probe() { timeout 10 wget -q -Y off -O /dev/null "http://127.0.0.1:15692/health/$1"; }
                    while ! probe may-stop && probe ready; do sleep 1; done
          # This one answers during recovery too, and never depends on other nodes.
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
            # A hung broker must not get the pod's week.
            terminationGracePeriodSeconds: 120
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          # A CPU limit pauses the process, which delays confirms on all nodes.
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/millrace}
            - {name: secret, mountPath: /etc/millrace/secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            # - {name: backup, mountPath: /var/lib/millrace-backup}
      volumes:
        - name: secret
          secret:
            secretName: millrace
            defaultMode: 0440
            items: [{key: cluster-secret, path: cluster-secret}]
        # The root file system is read-only, so temporary files need a volume.
        - {name: tmp, emptyDir: {}}
        # To back up to a folder, enable this volume and both of its mounts. All nodes write to it, so the claim must be ReadWriteMany.
        # - {name: backup, persistentVolumeClaim: {claimName: millrace-backup}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
