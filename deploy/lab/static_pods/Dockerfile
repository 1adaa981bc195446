# A machine of kubeadm's shape: the plain node, and what runs pods.
ARG NODE
FROM ${NODE}

# catatonit is what Debian has for a pause container; nothing else here runs it.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      containerd runc containernetworking-plugins iptables catatonit \
 && rm -rf /var/lib/apt/lists/*

COPY containerd.toml /etc/containerd/config.toml
COPY crictl.yaml /etc/crictl.yaml
COPY bridge.conflist /etc/cni/net.d/10-bridge.conflist
COPY host-for-kubelet import-images /usr/local/sbin/
COPY host-for-kubelet.service kubeadm.service kubelet.service /etc/systemd/system/
COPY 10-kubeadm.conf /etc/systemd/system/kubelet.service.d/
# Only the lab's own commands, which come by `docker exec`, find crictl. No login and no unit does.
ENV PATH=$PATH:/opt/crictl
RUN systemctl enable host-for-kubelet.service containerd.service kubeadm.service kubelet.service
