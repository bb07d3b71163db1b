# Three voters in a StatefulSet, and any number of other members in a Deployment. All pods find each other through
# the DNS name of the headless service. The sidecar needs Kubernetes 1.29 or later.
#
# Build the image as ../Dockerfile shows. Load it into your cluster, or push it to your registry and change `image`.
#
#   bruit keygen --add keyring && kubectl create secret generic bruit-keyring --from-file=keyring
#   kubectl apply -f bruit.yaml
#   kubectl exec bruit-0 -- bruit members
#
# Applying a change does not restart the voters: see "Kubernetes" in docs/operations.md. To rotate the encryption key,
# see "Key rotation" in docs/encryption.md.
apiVersion: v1
kind: Service
metadata:
  name: bruit-members
  labels: { app: bruit }
spec:
  clusterIP: None
  # A pod is ready only after it has joined, so DNS must also list pods that are not ready yet.
  publishNotReadyAddresses: true
  # Give every member's pod this label. Voters that have lost their volumes then find the members that remember the
  # registers, and do not start them empty. If running pods lack the label, add it before you apply this file:
  #   kubectl label pods -l 'app in (bruit,bruit-worker,ledger)' bruit-cluster=shop
  selector: { bruit-cluster: shop }
  ports:
    # UDP needs no entry here, and `kubectl apply` would merge two entries with one number.
    - { name: tcp-gossip, port: 7946, protocol: TCP }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bruit
spec:
  serviceName: bruit-members
  # Must match BRUIT_VOTERS. To add capacity, scale the Deployment. Changing the voters takes a roster change.
  replicas: 3
  # Start all pods concurrently. After a full stop, the default policy would wait for the first pod, which cannot
  # become ready without a majority of the voters.
  podManagementPolicy: Parallel
  # With `Parallel`, a rolling update waits only for the pods with higher ordinals, and it ignores the disruption
  # budget. It would stop a second voter while one is down, and so would `kubectl rollout undo`. Evict the pods instead.
  # The null removes a default of an existing StatefulSet, which Kubernetes rejects beside `OnDelete`. Server-side
  # apply cannot remove it, so first run:
  #   kubectl patch statefulset bruit -p '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  selector:
    matchLabels: { app: bruit }
  template:
    metadata:
      labels: { app: bruit, bruit-cluster: shop }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7980" }
    spec:
      # The agent would mistake the injected service variables for its own options.
      enableServiceLinks: false
      # Jobs under a lock get one lease to stop (5 s), or up to four if their client hangs. The leave follows.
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
          image: bruit:0.3.0
          command: ["bruit", "agent"]
          env:
            - { name: BRUIT_CLUSTER, value: shop }
            - { name: BRUIT_JOIN, value: "bruit-members:7946" }
            - { name: BRUIT_VOTERS, value: "bruit-0,bruit-1,bruit-2" }
            - { name: BRUIT_STATE, value: /var/lib/bruit/state }
            - { name: BRUIT_CONTROL, value: /run/bruit/agent.sock }
            # Serves /health, /metrics and /leader without authentication. On IPv6, write "[::]:7980".
            - { name: BRUIT_HTTP, value: "0.0.0.0:7980" }
            - name: BRUIT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: BRUIT_ZONE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            # The agent reloads the key file when the secret changes.
            - { name: BRUIT_KEYRING, value: /etc/bruit/keyring }
          ports:
            # UDP needs no entry here, and `kubectl apply` would merge two entries with one number.
            - { name: tcp-gossip, containerPort: 7946, protocol: TCP }
            - { name: metrics, containerPort: 7980 }
          # Set no CPU limit, because throttling delays probes and lease renewals. Every member holds the whole KV
          # store and all member maps, and this memory suffices for a full KV store. Raise it for large maps.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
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
# An eviction, for an update or to drain a host, stops a voter only while the other two are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: bruit
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: bruit }
---
# An application in any language, with the agent as its sidecar. These members do not vote, so their names and their
# number may change. A Rust service needs no sidecar: see ledger.yaml.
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
      labels: { app: bruit-worker, bruit-cluster: shop }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7980"
        # An emptyDir would otherwise keep the cluster autoscaler from removing the pod's node.
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: state
    spec:
      enableServiceLinks: false
      # Covers the application's shutdown, and then the agent's leave, which takes up to 5 s.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        seccompProfile: { type: RuntimeDefault }
      # A native sidecar starts before the application, and stops only after the application has exited. As an
      # ordinary container, the agent would leave while the application still writes its last checkpoint.
      initContainers:
        - name: bruit
          restartPolicy: Always
          image: bruit:0.3.0
          command: ["bruit", "agent"]
          env:
            - { name: BRUIT_CLUSTER, value: shop }
            - { name: BRUIT_JOIN, value: "bruit-members:7946" }
            - { name: BRUIT_VOTERS, value: "bruit-0,bruit-1,bruit-2" }
            # With this directory, a restarted container frees the locks of supervised jobs within seconds.
            - { name: BRUIT_STATE, value: /var/lib/bruit/state }
            - { name: BRUIT_CONTROL, value: /run/bruit/agent.sock }
            # The fsGroup, to which all containers of the pod belong.
            - { name: BRUIT_CONTROL_GROUP, value: "7946" }
            - { name: BRUIT_HTTP, value: "0.0.0.0:7980" }
            - name: BRUIT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: BRUIT_ZONE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - { name: BRUIT_KEYRING, value: /etc/bruit/keyring }
          ports:
            # UDP needs no entry here, and `kubectl apply` would merge two entries with one number.
            - { name: tcp-gossip, containerPort: 7946, protocol: TCP }
            - { name: metrics, containerPort: 7980 }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          # The application starts as soon as the control socket responds, even without a quorum.
          startupProbe:
            exec: { command: ["bruit", "info"] }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
          # Without a quorum, this probe makes the whole pod unready. Remove it if your application can serve
          # requests without a leader.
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
            - { name: state, mountPath: /var/lib/bruit }
            - { name: keyring, mountPath: /etc/bruit, readOnly: true }
      containers:
        # Replace the image and the command with yours. The application may run as any user, and needs only the volume
        # `run` and BRUIT_CONTROL, the path of the socket. It can use docs/control-protocol.md directly, or run the
        # `bruit` command. That binary is static, so one line in your Dockerfile adds it to any Linux image:
        #
        #   COPY --from=bruit:0.3.0 /usr/local/bin/bruit /usr/local/bin/
        - name: app
          image: bruit:0.3.0
          command:
            - sh
            - -c
            - |
              trap 'stopping=1' TERM
              until [ "$stopping" ]; do
                bruit lock --wait 5s example -- bruit register put --fenced example/holder "$HOSTNAME"
                sleep 2
              done
              bruit register put example/stopped "$HOSTNAME"
          env:
            - { name: BRUIT_CONTROL, value: /run/bruit/agent.sock }
          resources:
            requests: { cpu: 10m, memory: 32Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: run, mountPath: /run/bruit }
      volumes:
        - name: keyring
          secret: { secretName: bruit-keyring, defaultMode: 0440 }
        - name: run
          emptyDir: { medium: Memory }
        - name: state
          emptyDir: {}
