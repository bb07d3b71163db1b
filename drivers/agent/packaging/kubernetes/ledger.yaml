# A Rust service that starts with `Builder::from_env` is a member itself, and needs no sidecar. This Deployment runs
# docs/examples/ledger, and joins the voters of bruit.yaml. Apply that file first, and set `image` to your own.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ledger
spec:
  replicas: 3
  selector:
    matchLabels: { app: ledger }
  template:
    metadata:
      # The second label adds the pod to the DNS name in BRUIT_JOIN.
      labels: { app: ledger, bruit-cluster: shop }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        # An emptyDir would otherwise keep the cluster autoscaler from removing the pod's node.
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: state
    spec:
      enableServiceLinks: false
      # Must exceed the timeout that the service passes to `leave`, during which it hands over its shards.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: ledger
          image: ledger:0.1.0
          # The library refuses to start with a variable that only the agent supports, such as BRUIT_HTTP.
          env:
            - { name: BRUIT_CLUSTER, value: shop }
            - { name: BRUIT_JOIN, value: "bruit-members:7946" }
            - { name: BRUIT_VOTERS, value: "bruit-0,bruit-1,bruit-2" }
            # With this directory, a restarted container frees the shards of its predecessor within seconds.
            - { name: BRUIT_STATE, value: /var/lib/bruit/state }
            - name: BRUIT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: BRUIT_ZONE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - { name: BRUIT_KEYRING, value: /etc/bruit/keyring }
            # The service's own HTTP server, which serves `readiness()` at /health and `metrics()` at /metrics.
            - { name: LEDGER_HTTP, value: "0.0.0.0:8080" }
          ports:
            # UDP needs no entry here, and `kubectl apply` would merge two entries with one number.
            - { name: tcp-gossip, containerPort: 7946, protocol: TCP }
            - { name: http, containerPort: 8080 }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          # Do not use /health for liveness: it fails without a quorum, which a restart does not fix.
          readinessProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 5
            timeoutSeconds: 5
          # Restarts a process whose runtime is blocked. The delay covers the join, which precedes the HTTP server.
          livenessProbe:
            httpGet: { path: /live, port: http }
            initialDelaySeconds: 60
            periodSeconds: 10
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: state, mountPath: /var/lib/bruit }
            - { name: keyring, mountPath: /etc/bruit, readOnly: true }
      volumes:
        - name: state
          emptyDir: {}
        - name: keyring
          secret: { secretName: bruit-keyring, defaultMode: 0440 }
