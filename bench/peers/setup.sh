#!/bin/sh
# Gets the peers from Debian packages and builds their load generators; as root, once on a machine.
#   bench/peers/setup.sh [--conda-forge] [directory for servers and load generators, default ~/.cache/stretto-peers]
# With --conda-forge it gets only PostgreSQL and etcd, for the workload `quiet`. That needs micromamba or conda, but not root.
set -e
origin=debian
if [ "$1" = --conda-forge ]; then origin=conda-forge; shift; fi
for argument; do
  case $argument in -*) echo 'usage: setup.sh [--conda-forge] [directory]' >&2; exit 2 ;; esac
done
here=$(cd "$(dirname "$0")" && pwd)
target=${1:-$HOME/.cache/stretto-peers}
if [ $origin = conda-forge ]; then
  conda=$(command -v micromamba || command -v conda) ||
    { echo "--conda-forge needs micromamba or conda; leave it out to get Debian's packages" >&2; exit 2; }
  mkdir -p "$target/bin"
  target=$(cd "$target" && pwd)
  "$conda" create --quiet --yes --prefix "$target/conda" --override-channels --channel conda-forge postgresql etcd
  ln -sf "$target/conda/bin/postgres" "$target/bin"
  # An etcd from Debian's unstable suite stays, because that of conda-forge can be older.
  [ -e "$target/bin/etcd" ] || ln -sf "$target/conda/bin/etcd" "$target/bin"
  echo "PostgreSQL and etcd are in $target"
  exit
fi
# No service may start by itself: the benchmark starts what it measures.
[ -e /usr/sbin/policy-rc.d ] || { printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d; }
# The newest etcd and NATS are in Debian's unstable suite: they are unpacked beside the installed packages, not installed.
mkdir -p "$target/apt/state/lists/partial" "$target/apt/cache/archives/partial" "$target/bin"
target=$(cd "$target" && pwd)
(
  cd "$target/apt"
  touch state/status
  echo 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian sid main' > sources.list
  newest="apt-get -qq -o Dir::State=$PWD/state -o Dir::State::status=$PWD/state/status -o Dir::Cache=$PWD/cache
    -o Dir::Etc::sourcelist=$PWD/sources.list -o Dir::Etc::sourceparts=/dev/null -o APT::Sandbox::User=root"
  $newest update
  $newest download etcd-server nats-server
  for package in ./*.deb; do dpkg-deb -x "$package" unpacked; done
  mv unpacked/usr/bin/etcd unpacked/usr/sbin/nats-server "$target/bin"
)
rm -r "$target/apt"
apt-get install -y -qq --no-install-recommends postgresql zookeeper redis-server libzookeeper-java default-jdk-headless golang-go \
  golang-etcd-server-dev golang-github-nats-io-go-nats-dev golang-github-hashicorp-raft-dev \
  golang-github-hashicorp-raft-boltdb-dev > /dev/null
for peer in etcd nats hashicorp; do
  GO111MODULE=off GOPATH="$here/go:/usr/share/gocode" go build -o "$target/load-$peer" "lg/$peer"
done
GO111MODULE=off GOPATH="$here/go:/usr/share/gocode" go build -o "$target/hashicorpd" lg/hashicorpd
javac -cp /usr/share/java/zookeeper.jar:/usr/share/java/zookeeper-jute.jar -d "$target/java" "$here/java/Load.java"
echo "the servers and load generators are in $target"
