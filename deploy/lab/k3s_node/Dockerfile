# A machine for K3s, which brings its own kubelet and containerd. Debian's runc, shim and CNI plugins stay:
# a release of K3s packs such programs too, but a build from its Go module does not.
ARG NODE
FROM ${NODE}

RUN systemctl disable containerd.service kubeadm.service kubelet.service \
 && rm -r /etc/systemd/system/kubeadm.service /etc/systemd/system/kubelet.service* /lib/systemd/system/containerd.service \
      /etc/cni /etc/containerd /etc/etcd /etc/kubernetes /usr/bin/containerd /usr/bin/ctr /usr/local/sbin/import-images \
 && sed -i 's/^Before=.*/Before=k3s.service k3s-agent.service/' /etc/systemd/system/host-for-kubelet.service \
 && sed -i 's,/run/containerd/,/run/k3s/containerd/,' /etc/crictl.yaml \
 && for name in containerd crictl ctr kubectl; do ln -s /opt/k3s/k3s /usr/local/bin/$name; done \
 && ln -s /usr/lib/cni/host-local /usr/local/bin/

COPY k3s /usr/local/bin/
COPY flannel /usr/lib/cni/
COPY host-for-flannel.conf /etc/systemd/system/host-for-kubelet.service.d/
