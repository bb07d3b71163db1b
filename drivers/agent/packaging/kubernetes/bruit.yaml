# Three voters in a StatefulSet, and any number of other members in a Deployment. All pods find the voters through
# the DNS name of the headless service. "Kubernetes" in docs/operations.md explains the layout.
#
#   bruit keygen --add keyring && kubectl create secret generic bruit-keyring --from-file=keyring
#   kubectl apply -f bruit.yaml
#   kubectl exec bruit-0 -- bruit members
#
# To rotate the encryption key, see "Key rotation" in docs/encryption.md.
apiVersion: v1
kind: Service
metadata:
  name: bruit-members
  labels: { app: bruit }
spec:
  clusterIP: None
  # A pod is ready only after it has joined, so DNS must also list pods that are not ready yet.
  publishNotReadyAddresses: true
  selector: { app: bruit }
  ports:
    - { name: gossip, port: 7946, protocol: UDP }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bruit
spec:
  serviceName: bruit-members
  # Must match BRUIT_VOTERS. To add capacity, scale the Deployment.
  replicas: 3
  # Start all pods concurrently, because a voter is ready only once a majority of the voters is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: bruit }
  template:
    metadata:
      labels: { app: bruit }
    spec:
      # The agent would mistake the injected service variables for its own options.
      enableServiceLinks: false
      # Jobs under a lock get up to one lease to stop (15 s with the preset wan), and the leave follows.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        seccompProfile: { type: RuntimeDefault }
      # Two voters on one host would fail together.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: bruit }
      containers:
        - name: bruit
          # With a tag other than `latest`, Kubernetes uses a locally loaded image, as in kind and minikube.
          image: bruit:0.1.4
          command: ["bruit", "agent"]
          env:
            - { name: BRUIT_CLUSTER, value: shop }
            - { name: BRUIT_JOIN, value: "bruit-members:7946" }
            - { name: BRUIT_VOTERS, value: "bruit-0,bruit-1,bruit-2" }
            # A voter that has lost its volume cannot cause a second leader. If two lose theirs, you must force
            # the roster: see "Wiped voters" in docs/leader-and-locks.md.
            - { name: BRUIT_CONFIRM_ROSTER, value: "true" }
            - { name: BRUIT_STATE, value: /var/lib/bruit/state }
            - { name: BRUIT_CONTROL, value: /run/bruit/agent.sock }
            - name: BRUIT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: BRUIT_ZONE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            # The agent reloads the key file when the secret changes.
            - { name: BRUIT_KEYRING, value: /etc/bruit/keyring }
          ports:
            - { name: gossip, containerPort: 7946, protocol: UDP }
          readinessProbe:
            exec: { command: ["bruit", "health"] }
            periodSeconds: 10
            timeoutSeconds: 5
          # Restart the agent only if it is unresponsive. A restart does not fix the network.
          livenessProbe:
            exec: { command: ["bruit", "info"] }
            periodSeconds: 20
            timeoutSeconds: 15
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: state, mountPath: /var/lib/bruit }
            - { name: run, mountPath: /run/bruit }
            - { name: keyring, mountPath: /etc/bruit, readOnly: true }
      volumes:
        - name: keyring
          secret: { secretName: bruit-keyring, defaultMode: 0440 }
        - name: run
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests: { storage: 1Gi }
---
# Draining a host evicts a voter only while the other two are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: bruit
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: bruit }
---
# Members that do not vote, so their names and their number may change. Add your application as a second container
# that mounts the volume `run`, or replace the agent with an application that uses the library.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: bruit-worker
spec:
  replicas: 2
  selector:
    matchLabels: { app: bruit-worker }
  template:
    metadata:
      labels: { app: bruit-worker }
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: bruit
          image: bruit:0.1.4
          command: ["bruit", "agent"]
          env:
            - { name: BRUIT_CLUSTER, value: shop }
            - { name: BRUIT_JOIN, value: "bruit-members:7946" }
            - { name: BRUIT_VOTERS, value: "bruit-0,bruit-1,bruit-2" }
            - { name: BRUIT_CONFIRM_ROSTER, value: "true" }
            - { name: BRUIT_CONTROL, value: /run/bruit/agent.sock }
            # The fsGroup, to which all containers of the pod belong.
            - { name: BRUIT_CONTROL_GROUP, value: "7946" }
            - name: BRUIT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: BRUIT_ZONE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - { name: BRUIT_KEYRING, value: /etc/bruit/keyring }
          ports:
            - { name: gossip, containerPort: 7946, protocol: UDP }
          readinessProbe:
            exec: { command: ["bruit", "health"] }
            periodSeconds: 10
            timeoutSeconds: 5
          livenessProbe:
            exec: { command: ["bruit", "info"] }
            periodSeconds: 20
            timeoutSeconds: 15
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: run, mountPath: /run/bruit }
            - { name: keyring, mountPath: /etc/bruit, readOnly: true }
      volumes:
        - name: keyring
          secret: { secretName: bruit-keyring, defaultMode: 0440 }
        - name: run
          emptyDir: { medium: Memory }
