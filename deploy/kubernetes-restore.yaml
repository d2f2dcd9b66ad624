# Creates a new volume for one node of kubernetes.yaml, and restores a backup into it from standard input. Replace
# @NODE@ with the node's ID, and @VOLUME@ with an unused name for the StatefulSet's volume claim template. For the
# commands, see "Restore a cluster" in docs/operate/backup.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The StatefulSet uses an existing claim that has this name.
  name: @VOLUME@-paxbench-@NODE@
  labels: {app: paxbench}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 20Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: paxbench-restore-@NODE@
  labels: {app: paxbench-restore}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch # the default makes all data writable by the group at each mount
    seccompProfile: {type: RuntimeDefault}
  # A volume may be tied to the machine on which it is first used, so spread these pods like the nodes.
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor # or a tainted control plane counts as an empty machine, and a pod stays pending
      labelSelector:
        matchLabels: {app: paxbench-restore}
    # The constraint above turns off the default spreading over zones. DoNotSchedule would need zone labels.
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {app: paxbench-restore}
  containers:
    - name: restore
      image: paxbench
      args:
        - restore
        - "-"
        - --to=/data
        - --node=@NODE@
        - --peers=1=paxbench-1.paxbench:7001,2=paxbench-2.paxbench:7001,3=paxbench-3.paxbench:7001
      stdin: true
      stdinOnce: true
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: @VOLUME@-paxbench-@NODE@}
