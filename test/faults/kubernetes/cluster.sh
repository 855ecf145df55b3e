#!/usr/bin/env bash
# Runs a command next to a real Kubernetes of three nodes, and removes the cluster when the command ends.
#
#   KUBERNETES_DIR=DIRECTORY KUBERNETES_IMAGE=FILE cluster.sh run COMMAND...
#
# install.sh fills DIRECTORY, and the logs go to DIRECTORY/logs. Every node imports the image FILE. The command finds
# kubectl and helm in its PATH, resolves the cluster's DNS names, and reaches every pod. It can also run:
#
#   cluster.sh kill N    ends all processes of node N, as a power failure would
#   cluster.sh node N    runs node N again, with the data that it had
#
# The control plane and each node have their own network, mount, PID and cgroup namespaces, and no route leads out of
# them. Only for this reason are the open kubelets and the single token acceptable. The script needs root and cgroup v1.
set -euo pipefail

self=$(readlink -f "$0")
state=$KUBERNETES_DIR/state
logs=$KUBERNETES_DIR/logs
controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)
unshare=(unshare --mount --pid --fork --kill-child --mount-proc --uts --ipc --cgroup)

# cgroup_of CONTROLLER prints the directory of this shell's cgroup.
cgroup_of() {
  echo "/sys/fs/cgroup/$1$(awk -F: -v c="$1" '$2 == c || $2 == "name=" c { print $3 }' /proc/self/cgroup)"
}

# enter_cgroup NAME moves this shell into a child of each of its cgroups.
enter_cgroup() {
  for controller in "${controllers[@]}"; do
    local parent
    parent=$(cgroup_of "$controller")
    mkdir -p "$parent/$1"
    if [ "$controller" = cpuset ]; then
      cat "$parent/cpuset.cpus" >"$parent/$1/cpuset.cpus"
      cat "$parent/cpuset.mems" >"$parent/$1/cpuset.mems"
    fi
    echo $BASHPID >"$parent/$1/cgroup.procs"
  done
}

# prepare_namespaces mounts the new namespaces' own /sys, and protects the kernel settings of the machine.
prepare_namespaces() {
  mount -t tmpfs tmpfs /run
  mount -t sysfs sysfs /sys
  mount -o remount,bind,ro /sys
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for controller in "${controllers[@]}"; do
    mkdir "/sys/fs/cgroup/$controller"
    mount -t cgroup -o "${controller/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$controller"
  done
  for directory in vm kernel fs; do
    mount --bind -o ro /proc/sys/$directory /proc/sys/$directory
  done
  # The kubelet changes these settings unless they have the values that it wants. Files with those values hide them.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    local file
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
  ip link set lo up
  echo 1 >/proc/sys/net/ipv4/ip_forward
}

# await COMMAND... repeats the command until it succeeds, for at most ten minutes.
await() {
  local deadline=$((SECONDS + 600))
  until "$@" >/dev/null 2>&1; do
    if ((SECONDS > deadline)); then
      echo "'$*' keeps failing: see the logs in $logs" >&2
      exit 1
    fi
    sleep 0.5
  done
}

run() {
  if [ "$(id -u)" != 0 ] || [ ! -d /sys/fs/cgroup/memory ]; then
    echo "The Kubernetes test needs root and cgroup v1. See CONTRIBUTING.md." >&2
    exit 1
  fi
  exec {lock}<"$KUBERNETES_DIR"
  if ! flock -n $lock; then
    echo "Another cluster is using $KUBERNETES_DIR. Wait until it has ended." >&2
    exit 1
  fi
  rm -rf "$state" "$logs"
  mkdir -p "$state" "$logs"
  trap remove_cluster EXIT
  (
    enter_cgroup "kubernetes-$$"
    exec env -i KUBERNETES_DIR="$KUBERNETES_DIR" KUBERNETES_IMAGE="$KUBERNETES_IMAGE" HOME="$state" \
      KUBECONFIG="$state/kubeconfig" LD_LIBRARY_PATH="$(echo "$KUBERNETES_DIR"/debian/usr/lib/*-linux-gnu)" \
      PATH="$KUBERNETES_DIR/conda/bin:$KUBERNETES_DIR/debian/usr/bin:$KUBERNETES_DIR/debian/usr/sbin:$PATH" \
      "${unshare[@]}" --net "$self" control-plane "$@"
  )
}

remove_cluster() {
  for controller in "${controllers[@]}"; do
    await find "$(cgroup_of "$controller")" -depth -type d -path "*/kubernetes-$$*" -delete
  done
  rm -rf "$state"
}

# control-plane is the first process of its PID namespace. When it exits, the kernel ends all others.
control-plane() {
  prepare_namespaces
  hostname control-plane
  ip link add br0 type bridge
  ip addr add 10.200.0.1/24 dev br0
  ip link set br0 up
  (
    cd "$state"
    start_control_plane
  )
  for n in 1 2 3; do
    ip netns add "node$n"
    ip link add "veth$n" type veth peer eth0 netns "node$n"
    ip link set "veth$n" master br0 up
    ip -n "node$n" addr add "10.200.0.1$n/24" dev eth0
    ip -n "node$n" link set eth0 up
    ip -n "node$n" route add default via 10.200.0.1
    ip route add "10.244.$n.0/24" via "10.200.0.1$n"
    "$self" node $n &
  done
  await kubectl wait --for condition=Ready --timeout 0 node/node{1,2,3}
  await kubectl get serviceaccount default
  echo 'nameserver 10.200.0.1' >/run/resolv.conf
  mount --bind /run/resolv.conf /etc/resolv.conf
  "$@"
}

start_control_plane() {
  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=kubernetes -keyout api.key -out api.crt \
    -addext subjectAltName=IP:10.200.0.1,IP:10.96.0.1,DNS:kubernetes.default.svc 2>/dev/null
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens.csv
  {
    kubectl config set-cluster test --server https://10.200.0.1:6443 --certificate-authority api.crt --embed-certs
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test
  } >/dev/null

  etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 \
    --advertise-client-urls http://127.0.0.1:2379 &>"$logs/etcd.log" &
  # The feature gate copies the zone label from nodes to pods, which is the default from Kubernetes 1.35 on.
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.200.0.1 --tls-cert-file api.crt \
    --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC \
    --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file api.crt --service-account-signing-key-file api.key \
    --kubelet-preferred-address-types InternalIP --feature-gates PodTopologyLabelsAdmission=true \
    &>"$logs/apiserver.log" &
  await kubectl get --raw /readyz
  kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file api.crt \
    --service-account-private-key-file api.key --flex-volume-plugin-dir /run/flex &>"$logs/controller-manager.log" &
  kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 &>"$logs/scheduler.log" &
  cat >Corefile <<END
.:53 {
  bind 10.200.0.1
  errors
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG test
  }
}
END
  coredns -conf Corefile &>"$logs/coredns.log" &
}

node() {
  enter_cgroup "node$1"
  echo $$ >"$state/node$1.pid"
  exec nsenter --net="/run/netns/node$1" "${unshare[@]}" "$self" inside-node "$1" &>>"$logs/node$1.log"
}

kill_node() {
  local pid
  pid=$(cat "$state/node$1.pid")
  kill -KILL $(cat "/proc/$pid/task/$pid/children")
}

# inside-node is the first process of a node's PID namespace.
inside-node() {
  local n=$1 home=$state/node$1
  prepare_namespaces
  hostname "node$n"
  for other in 1 2 3; do
    [ $other = "$n" ] || ip route replace "10.244.$other.0/24" via "10.200.0.1$other"
  done
  ip link del cni0 2>/dev/null || true
  mkdir -p "$home"/{lib,log,cni}
  mount --bind "$home/lib" /var/lib
  mount --bind "$home/log" /var/log
  mount --make-rshared /
  cd "$home"
  write_node_configuration "$n"

  containerd -c containerd.toml &>>"$logs/containerd$n.log" &
  await ctr version
  ctr -n k8s.io images import "$KUBERNETES_DIR/pause.tar"
  ctr -n k8s.io images import "$KUBERNETES_IMAGE"
  kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.200.0.1$n" \
    --node-labels "topology.kubernetes.io/zone=zone-$n" &>>"$logs/kubelet$n.log" &
  # The flags with the value 0 keep kube-proxy from changing settings of the whole machine.
  kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 \
    &>>"$logs/proxy$n.log" &
  wait
}

write_node_configuration() {
  cat >cni/10.conflist <<END
{
  "cniVersion": "1.0.0",
  "name": "pods",
  "plugins": [{
    "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
    "ipam": {"type": "host-local", "dataDir": "/var/lib/ipam", "subnet": "10.244.$1.0/24"}
  }]
}
END
  cat >containerd.toml <<END
version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  restrict_oom_score_adj = true
  disable_apparmor = true
  cni = { bin_dir = "$KUBERNETES_DIR/debian/usr/lib/cni", conf_dir = "$PWD/cni" }
END
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
failCgroupV1: false
oomScoreAdj: 0
clusterDNS: [10.200.0.1]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: /var/lib/volumeplugins
makeIPTablesUtilChains: false
evictionHard: {nodefs.available: 1%, imagefs.available: 1%}
imageGCHighThresholdPercent: 100
syncFrequency: 10s
END
}

case ${1:-} in
run | control-plane | node | inside-node) "$@" ;;
kill) kill_node "$2" ;;
*)
  echo "usage: cluster.sh run COMMAND... | kill N | node N" >&2
  exit 2
  ;;
esac
