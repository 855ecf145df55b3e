#!/usr/bin/env bash
# install.sh DIRECTORY downloads the programs that cluster.sh runs into DIRECTORY, and builds the pause image there.
# It needs micromamba and Debian's apt-get, and installs nothing on the machine itself.
set -euo pipefail

if ! command -v micromamba >/dev/null || ! command -v apt-get >/dev/null; then
  echo "The Kubernetes test needs Debian and micromamba. See CONTRIBUTING.md." >&2
  exit 1
fi
rm -rf "$1"
mkdir -p "$1"
cd "$1"

micromamba create -q -y -p "$PWD/conda" -c conda-forge kubernetes-server=1.34.3 kubernetes-node=1.34.3 \
  kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4 runc=1.4.1
apt-get download -qq -o APT::Sandbox::User=root containerd containernetworking-plugins catatonit nftables \
  libnftables1 libnftnl11 libxtables12 libjansson4 libedit2
for package in *.deb; do
  dpkg -x "$package" debian
  rm "$package"
done

# Every pod has a container that holds its namespaces and does nothing. 'catatonit -P' is such a program.
mkdir pause
tar -cf pause/layer.tar -C debian/usr/bin catatonit
cat >pause/config.json <<END
{
  "os": "linux",
  "architecture": "$(dpkg --print-architecture)",
  "config": {"Entrypoint": ["/catatonit", "-P"]},
  "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <pause/layer.tar | cut -d' ' -f1)"]}
}
END
echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' >pause/manifest.json
tar -cf pause.tar -C pause manifest.json config.json layer.tar
rm -r pause
