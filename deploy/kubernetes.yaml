# A three-node cluster for Kubernetes 1.30 or newer: kubectl apply -f deploy/kubernetes.yaml
# It has run on no Kubernetes cluster, so try it in staging first.
# First create the ConfigMap paxbench-cluster and the secret paxbench-certs. The pods become ready only after
# 'paxbench init': see "Kubernetes" in docs/operate/deploy.md.
# Each pod has a stable name and its own volume. Its IP address may change on every restart.
apiVersion: v1
kind: ConfigMap
metadata:
  name: paxbench
  labels: {app: paxbench}
# The --config file of each pod. To repair or replace one node, change only its entry: see "Kubernetes" in
# docs/operate/deploy.md. For a state larger than the memory, enable the store lines.
data:
  paxbench-1: |
    node: 1
    peers: 1=paxbench-1.paxbench:7001,2=paxbench-2.paxbench:7001,3=paxbench-3.paxbench:7001
    # store: disk
  paxbench-2: |
    node: 2
    peers: 1=paxbench-1.paxbench:7001,2=paxbench-2.paxbench:7001,3=paxbench-3.paxbench:7001
    # store: disk
  paxbench-3: |
    node: 3
    peers: 1=paxbench-1.paxbench:7001,2=paxbench-2.paxbench:7001,3=paxbench-3.paxbench:7001
    # store: disk
---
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
    - {name: kv-http, port: 8001}
---
# Clients connect here. Unlike the service above, it leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: paxbench-client
  labels: {app: paxbench}
spec:
  selector: {app: paxbench}
  ports:
    - {name: paxbench, port: 7001}
    - {name: kv-http, port: 8001}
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
  # No pod is ready before the cluster is created, which requires all nodes to be running.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate may delete a pod while another is not ready, and it ignores the disruption budget.
  # After a change, restart the pods yourself, one at a time: see "Kubernetes" in docs/operate/deploy.md.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # clears the default of an existing StatefulSet, which OnDelete does not allow
  # Number the pods like the initial members.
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
        fsGroupChangePolicy: OnRootMismatch # the default makes all data writable by the group at each mount
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # or a tainted control plane counts as an empty machine, and a pod stays pending
          labelSelector:
            matchLabels: {app: paxbench}
        # The constraint above turns off the default spreading over zones. DoNotSchedule would need zone labels.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: paxbench}
      containers:
        - name: paxbench
          image: paxbench
          args:
            - serve
            - --config=/config/$(POD_NAME)
            - --listen=0.0.0.0:7001
            - --tls=/certs/node
            - --http=0.0.0.0:7002
            - --data-dir=/data
          env:
            # Each installation needs its own ID, so that nodes, clients and alerts tell them apart.
            - name: PAXBENCH_CLUSTER_ID
              valueFrom:
                configMapKeyRef: {name: paxbench-cluster, key: id}
            - {name: PAXBENCH_KV_AUTO_COMPACT, value: "true"} # not a flag, so that an older image still starts
            - {name: PAXBENCH_KV_HTTP, value: "0.0.0.0:8001"}
            - {name: PAXBENCH_TLS, value: /admin/client-admin} # for kubectl exec; the node's flag overrides it
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # Makes the names POD.paxbench in peers resolve in other namespaces too. It must come after POD_NAMESPACE.
            - {name: PAXBENCH_PEER_DOMAIN, value: paxbench.$(POD_NAMESPACE).svc}
          ports:
            - {name: paxbench, containerPort: 7001}
            - {name: http, containerPort: 7002}
            - {name: kv-http, containerPort: 8001}
          # Keep serving while paxbench-client may still send connections here. Before Kubernetes 1.30, remove this.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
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
            requests: {cpu: 500m, memory: 1Gi} # enough for the store on disk; the store in memory needs the state too
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            # Only this pod's key. Such mounts do not follow changes of the secret, so a renewal needs a restart.
            - {name: certs, mountPath: /certs/ca.crt, subPath: ca.crt, readOnly: true}
            - {name: certs, mountPath: /certs/node.crt, subPathExpr: $(POD_NAME).crt, readOnly: true}
            - {name: certs, mountPath: /certs/node.key, subPathExpr: $(POD_NAME).key, readOnly: true}
            - {name: admin, mountPath: /admin, readOnly: true}
            - {name: config, mountPath: /config, readOnly: true}
      volumes:
        - name: config
          configMap: {name: paxbench}
        - name: certs
          secret: {secretName: paxbench-certs}
        - name: admin
          secret: {secretName: paxbench-admin, optional: true} # exists only while an operator runs a recipe
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
