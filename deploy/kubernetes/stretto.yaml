# Three nodes. First create the secret: kubectl create secret generic stretto-peer --from-literal=secret=$(openssl rand -hex 32)
# Clients need the label stretto-client: 'true', and the secret or a login: see docs/operate/security.md.
# They use ws://stretto-client:7001. Set the image, the namespace in the names of --advertise, --cluster and
# --allow-host, and the size of the volumes. For more or fewer pods see "Scale on Kubernetes" in docs/operate/platforms.md.
apiVersion: v1
kind: Service
metadata:
  name: stretto
  labels: { app: stretto }
spec:
  clusterIP: None
  # The nodes have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: stretto }
  ports:
    - { name: stretto, port: 7001, targetPort: stretto }
---
apiVersion: v1
kind: Service
metadata:
  name: stretto-client
  labels: { app: stretto }
spec:
  selector: { app: stretto }
  ports:
    - { name: stretto, port: 7001, targetPort: stretto }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stretto
spec:
  podSelector:
    matchLabels: { app: stretto }
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: 7001 }
      from:
        - podSelector:
            matchLabels: { app: stretto }
        - podSelector:
            matchLabels: { stretto-client: 'true' }
        # Set the namespace of Prometheus.
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stretto
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: stretto }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stretto
spec:
  serviceName: stretto
  replicas: 3
  # At the first start each node waits for the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: stretto }
  template:
    metadata:
      labels: { app: stretto }
      annotations:
        prometheus.io/scrape: 'true'
        prometheus.io/port: '7001'
    spec:
      terminationGracePeriodSeconds: 15
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: stretto }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: stretto }
      containers:
        - name: stretto
          image: stretto
          args:
            - start
            - --id=$(POD_NAME)
            - --listen=0.0.0.0:7001
            - --advertise=$(POD_NAME).stretto.default.svc.cluster.local:7001
            - --cluster=dns:_stretto._tcp.stretto.default.svc.cluster.local/3
            - --data-dir=/data/node
            - --require-auth
            # Prometheus needs no login. The network policy decides who reaches the port.
            # Once users are enabled, it needs one for queues and quotas: see docs/reference/metrics.md.
            - --open-metrics
            - --allow-host=stretto-client,stretto-client.default,stretto-client.default.svc,stretto-client.default.svc.cluster.local
            # The network between the pods is trusted here. For TLS see docs/operate/tls.md. Without --insecure, the three probes
            # need `scheme: HTTPS` beside their path.
            - --insecure
          env:
            # Commands in the pod read it too.
            - { name: STRETTO_PEER_SECRET_FILE, value: /secrets/secret }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Since Kubernetes 1.35 a pod has the zone label of its node. Without the label, the node has no zone.
            - name: STRETTO_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - { name: stretto, containerPort: 7001 }
          # A node that converts or opens a large state takes its time.
          startupProbe:
            httpGet: { path: /livez, port: stretto }
            periodSeconds: 5
            failureThreshold: 180
          livenessProbe:
            httpGet: { path: /livez, port: stretto }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: stretto }
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: peer, mountPath: /secrets, readOnly: true }
            - { name: temporary, mountPath: /tmp }
      volumes:
        # `stretto snapshot verify` restores a whole state here. Kubernetes evicts a pod that exceeds the limit: use the size of the
        # data volume.
        - name: temporary
          emptyDir: { sizeLimit: 10Gi }
        - name: peer
          secret: { secretName: stretto-peer, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
