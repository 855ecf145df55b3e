#!/usr/bin/env bash
# install.sh DIR installs the servers that the tests of connectors run, each in its own prefix below DIR. It needs
# micromamba, and APT for MariaDB. If the tests run as root, the servers do not, so every user must be able to reach DIR.
set -euo pipefail
mkdir -p "$1"
cd "$1"

conda() {
  local name=$1
  shift
  [ -d "$name/conda-meta" ] || micromamba create -q -y -p "$PWD/$name" -c conda-forge "$@"
}

conda postgresql postgresql=17.10
conda mysql mysql-server=8.4.2 mysql-client=8.4.2
conda mongodb mongodb=8.0.23
conda mosquitto mosquitto=2.0.20
conda opensearch opensearch=2.19.1

# The packages of MariaDB are only unpacked. Installing them would start a server.
if [ ! -x mariadb/usr/sbin/mariadbd ]; then
  mkdir -p packages
  (cd packages && apt-get download -qq mariadb-{server,client}{,-core} liburing2 libaio1 libnuma1)
  for package in packages/*.deb; do
    dpkg -x "$package" mariadb
  done
  rm -r packages
fi
chmod -R a+rX .
