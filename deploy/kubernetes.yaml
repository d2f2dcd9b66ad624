# A three-node cluster for Kubernetes 1.28 or newer: kubectl apply -f deploy/kubernetes.yaml
# Each pod has a stable name and its own volume. Its IP address may change on every restart.
apiVersion: v1
kind: Service
metadata:
  name: paxbench
  labels: {app: paxbench}
spec:
  clusterIP: None
  # Nodes become ready only after they reach each other, so their names must resolve before they are ready.
  publishNotReadyAddresses: true
  selector: {app: paxbench}
  ports:
    - {name: paxbench, port: 7001}
    - {name: http, port: 7002}
---
# Evict only one node at a time. The next eviction waits until the previous node is voting again (/readyz).
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: paxbench
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: paxbench}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: paxbench
  labels: {app: paxbench}
spec:
  serviceName: paxbench
  replicas: 3
  # Bootstrapping a cluster requires all nodes to be running at the same time.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate may delete a pod while another is not ready, and it ignores the disruption budget.
  # After a change, restart the pods yourself, one at a time: see "Kubernetes" in docs/operating.md.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # clears the default of an existing StatefulSet, which OnDelete does not allow
  # Node IDs start at 1 and are taken from the pod ordinals.
  ordinals: {start: 1}
  selector:
    matchLabels: {app: paxbench}
  template:
    metadata:
      labels: {app: paxbench}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7002"
    spec:
      # Service links would set variables such as PAXBENCH_PORT, which look like paxbench flags.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: paxbench}
      containers:
        - name: paxbench
          image: paxbench
          args:
            - serve
            - --start=auto
            - --cluster-id=7
            - --peers=1=paxbench-1.paxbench:7001,2=paxbench-2.paxbench:7001,3=paxbench-3.paxbench:7001
            - --listen=0.0.0.0:7001
            - --http=0.0.0.0:7002
            - --data-dir=/data
            # For TLS, create the secret paxbench-certs and enable the next line. Each node needs its own certificate.
            # - --tls=/certs/node-$(PAXBENCH_NODE)
          env:
            - name: PAXBENCH_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
          ports:
            - {name: paxbench, containerPort: 7001}
            - {name: http, containerPort: 7002}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 5
            periodSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: paxbench-certs, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
