# shellcheck shell=bash disable=SC2154
# The control plane of scripts/kube.sh: the first process of the sandbox, with the bridge that joins the nodes.

make_keys() {
  local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7)
  "${new[@]}" -subj /CN=test-authority -keyout "$dir/ca.key" -out "$dir/ca.pem"
  # One certificate for every part of Kubernetes and for the administrator. Pods have service accounts and RBAC as usual.
  "${new[@]}" -subj /O=system:masters/CN=admin -CA "$dir/ca.pem" -CAkey "$dir/ca.key" -keyout "$dir/admin.key" -out "$dir/admin.pem" \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
    -addext "subjectAltName=IP:$lan.1,IP:$services.0.1,DNS:kubernetes.default.svc"
  openssl genrsa -out "$dir/accounts.key" 2048
  cat > "$dir/kubeconfig" <<EOF
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: "https://$lan.1:6443", certificate-authority: $dir/ca.pem}}]
users: [{name: admin, user: {client-certificate: $dir/admin.pem, client-key: $dir/admin.key}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
EOF
  chmod 600 "$dir/kubeconfig"
}

control_plane() {
  [ $$ = 1 ] || die "this verb is for the script itself"
  mount --bind "$dir" "$dir"
  seal
  [ ! -e /etc/resolv.conf ] || mount --bind "$dir/empty" /etc/resolv.conf
  # cAdvisor would read the machine's kernel log and report other people's events.
  mount --bind /dev/null /dev/kmsg
  mount -o remount,bind,ro /
  hostname control
  ip link set lo up
  ip link add lan type bridge
  ip address add "$lan.1/24" dev lan
  ip link set lan up
  local n
  for ((n = 1; n <= nodes; n++)); do ip route add "$pods.$n.0/24" via "$lan.1$n"; done

  etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380 &> "$dir/log/etcd" &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$lan.1" --bind-address "$lan.1" \
    --tls-cert-file "$dir/admin.pem" --tls-private-key-file "$dir/admin.key" --client-ca-file "$dir/ca.pem" \
    --kubelet-client-certificate "$dir/admin.pem" --kubelet-client-key "$dir/admin.key" --kubelet-preferred-address-types InternalIP \
    --service-account-key-file "$dir/accounts.key" --service-account-signing-key-file "$dir/accounts.key" \
    --service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range "$services.0.0/16" \
    --authorization-mode RBAC --allow-privileged --runtime-config admissionregistration.k8s.io/v1beta1=true \
    --feature-gates MutatingAdmissionPolicy=true,PodTopologyLabelsAdmission=true &> "$dir/log/apiserver" &
  await 300 "the API server" kubectl --kubeconfig "$dir/kubeconfig" get --raw /readyz
  # Without an election, a busy machine cannot make them lose their lease and end.
  kube-controller-manager --kubeconfig "$dir/kubeconfig" --leader-elect=false --secure-port 0 --root-ca-file "$dir/ca.pem" \
    --node-monitor-grace-period 30s \
    --service-account-private-key-file "$dir/accounts.key" --flex-volume-plugin-dir /run/flex &> "$dir/log/controller-manager" &
  kube-scheduler --kubeconfig "$dir/kubeconfig" --leader-elect=false --secure-port 0 &> "$dir/log/scheduler" &
  touch "$dir/control-ready"
  while :; do sleep 3600 & wait $!; done
}
